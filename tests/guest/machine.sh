#!/usr/bin/env bash
# The emulated machine of tests/guest/run, and the means to look at its cluster. It is sourced inside a world.
#
# $IMAGE is a folder of tests/guest/image. All state is in files of the working folder.

GATEWAY=198.51.100.1 GUEST=198.51.100.2
# A host in the default Service range, behind the guest's default gateway.
NEIGHBOUR=10.100.5.9
# The limit of every wait, in seconds.
PATIENCE=600

# await COMMAND...: repeats it until it succeeds.
await() {
  local end=$((SECONDS + PATIENCE)) said
  until said=$("$@" 2>&1); do
    ((SECONDS < end)) || {
      echo "waited in vain for $*: $said" >&2
      return 1
    }
    sleep 2
  done
}

# prints PATTERN COMMAND...: whether its output, with or without success, matches a glob.
prints() {
  local said
  said=$("${@:2}" 2>&1) || true
  # shellcheck disable=SC2053 # a pattern
  [[ $said == $1 ]] || {
    echo "${*:2}: expected '$1', got '$said'" >&2
    return 1
  }
}

login() {
  timeout "$PATIENCE" ssh -F none -i "$IMAGE/key" -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
    -o LogLevel=ERROR -o KexAlgorithms=curve25519-sha256 -o ConnectTimeout=60 -o ControlMaster=auto -o ControlPath="$PWD/ssh-%r" \
    -o ControlPersist=yes "$1@$GUEST" "set -e; $2"
}

as_root() { login root "$1"; }
as_user() { login user "$1"; }

# The guest's link, with DHCP, a default route that ends here, and one name for pods to resolve.
make_network() {
  ip -batch - <<END
tuntap add tap0 mode tap
address add $GATEWAY/24 dev tap0
address add $NEIGHBOUR/32 dev lo
link set tap0 up
END
  dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --no-ping --local=/#/ --interface=tap0 --bind-dynamic --leasefile-ro \
    --dhcp-range="$GUEST,$GUEST,infinite" --host-record="outside.test,$NEIGHBOUR"
  mkdir -p www
  echo neighbour >www/index.html
  "$IMAGE/busybox" httpd -p "$NEIGHBOUR:80" -h www
}

# power_on [CPU]
power_on() {
  [[ -e disk.qcow2 ]] || qemu-img create -q -f qcow2 -b "$IMAGE/disk" -F raw disk.qcow2
  qemu-system-x86_64 -machine q35 -accel tcg,tb-size=1024 -cpu "${1:-Westmere}" -smp 1 -m 1280 -nodefaults -display none \
    -kernel "$IMAGE/vmlinuz" -initrd "$IMAGE/initrd" \
    -append 'root=/dev/vda console=ttyS0 quiet mitigations=off cryptomgr.notests init_on_alloc=0 norandmaps systemd.mask=user@.service' \
    -drive file=disk.qcow2,if=virtio -device virtio-rng-pci \
    -netdev tap,id=n,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=n,romfile= \
    -chardev file,id=s,path=serial.log,append=on -serial chardev:s -pidfile qemu.pid -daemonize
  cp qemu.pid last.pid
  await as_root true
}

await_power_off() {
  await test ! -e "/proc/$(<last.pid)"
  rm -f ssh-*
}

# It loses the guest's page cache, and no write that the disk has taken.
cut_power() {
  kill -KILL "$(<last.pid)"
  await_power_off
}

# use_cluster [KUBECONFIG]: points kubectl at the guest's server.
use_cluster() {
  local file=${1:-/var/lib/keelson/certificates/admin.conf}
  await as_root "test -s $file"
  as_root "cat $file" | sed "s/127\.0\.0\.1/$GUEST/" >kubeconfig
}

kubectl() { "$KUBECTL" --kubeconfig=kubeconfig --request-timeout=120s "$@"; }

# field OBJECT JSONPATH
field() { kubectl get "$1" -o "jsonpath={$2}"; }

# load_image NAME: busybox, in a layer that no other image has.
load_image() {
  local applet
  mkdir -p layer/bin layer/tmp layer/www
  cp "$IMAGE/busybox" layer/bin/
  for applet in sh cat dd fallocate httpd sleep tail timeout wget; do ln -sf busybox "layer/bin/$applet"; done
  echo "$1" >layer/www/index.html
  tar -cf layer.tar -C layer .
  printf '{"architecture":"amd64","os":"linux","rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
    "$(sha256sum layer.tar | cut -d ' ' -f 1)" >config.json
  printf '[{"Config":"config.json","RepoTags":["%s:1"],"Layers":["layer.tar"]}]' "$1" >manifest.json
  tar -c manifest.json config.json layer.tar | as_root 'keelson image load -'
}

# pod NAME SCRIPT [CONTAINER_FIELDS [SPEC_FIELDS]]: with an emptyDir at /data. The fields are YAML, and replace the defaults.
pod() {
  kubectl create --validate=false -f - <<END
{apiVersion: v1, kind: Pod, metadata: {name: $1, labels: {run: $1}}, spec: {
  containers: [{name: app, image: "busybox:1", command: [sh, -c, '$2'], volumeMounts: [{name: data, mountPath: /data}], ${3:-}}],
  volumes: [{name: data, emptyDir: {}}], terminationGracePeriodSeconds: 1, ${4:-}}}
END
}

# serve NAME IMAGE PORT: a pod that answers with its image's name on a host port.
serve() {
  pod "$1" 'exec httpd -f -p 80 -h /www' "image: \"$2:1\", ports: [{containerPort: 80, hostPort: $3}]"
}

# answers PORT TEXT. After a boot the API shows the old status for a while, so only an answer counts.
answers() { await prints "$2" curl -sS --max-time 5 "http://$GUEST:$1"; }

# The pod `web` behind the node port 30080, on a node that is new.
start_web() {
  await prints True field node/guest '.status.conditions[?(@.type=="Ready")].status'
  load_image busybox
  await serve web busybox 8080
  kubectl create --validate=false -f - <<END
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, selector: {run: web}, ports: [{port: 80, nodePort: 30080}]}}
END
  answers 30080 busybox
}

# fetches URL TEXT: from inside the pod `web`.
fetches() { await prints "$2" kubectl exec web -- timeout 20 wget -qO- "$1"; }

# keeps_containers COMMAND...: the pod `web` has the same process afterwards, and the agent serves it.
keeps_containers() {
  local before
  before=$(as_root 'pgrep -of "^httpd"')
  "$@"
  fetches web busybox
  prints "$before" as_root 'pgrep -of "^httpd"'
}

# keeps_server COMMAND...: the server and its supervisor are the same processes afterwards, and take writes.
keeps_server() {
  local before processes='pgrep -f "^[a-z/]*keelson (server|up|agent supervise)"'
  before=$(as_root "$processes")
  "$@"
  await kubectl annotate --overwrite node guest "written=$RANDOM"
  prints "$before" as_root "$processes"
}

# The warnings and errors in the current run of a unit, but for those about the emulation's slowness.
warnings_of() {
  as_root "journalctl -o cat _SYSTEMD_INVOCATION_ID=\$(systemctl show --value -p InvocationID $1)" |
    grep -E '"level":"(warn|error)"' | grep -vE 'took too long|no answer within|hung up during the handshake'
}
