# Configuration of the Keelson store: the settings of etcd 3.7 by the names of its flags.
# `keelson config print --effective` shows all of them; durations may be written 10m or 5s.

name: default
data-dir: /var/lib/keelson

# Clients. Other machines reach the store only if it listens on more than localhost; then turn on TLS below.
listen-client-urls: http://localhost:2379
advertise-client-urls: http://localhost:2379

# Other members. For a cluster of three, the same initial-cluster stands on each of them.
listen-peer-urls: http://localhost:2380
initial-advertise-peer-urls: http://localhost:2380
# initial-cluster: m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380
# initial-cluster-token: my-cluster

# History to keep. Five minutes is the default, as in Kubernetes; 0 keeps all of it.
# auto-compaction-retention: 5m

# client-transport-security:
#   cert-file: /etc/keelson/server.crt
#   key-file: /etc/keelson/server.key
#   trusted-ca-file: /etc/keelson/ca.crt
#   client-cert-auth: true
# peer-transport-security:
#   cert-file: /etc/keelson/peer.crt
#   key-file: /etc/keelson/peer.key
#   trusted-ca-file: /etc/keelson/ca.crt
#   client-cert-auth: true
