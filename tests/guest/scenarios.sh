#!/usr/bin/env bash
# The scenarios of tests/guest/run, in their order. Each goes on with the machine as the one before has left it.
# shellcheck disable=SC2016 # the guest's shell expands them

# shellcheck disable=SC2034 # for tests/guest/run
SCENARIOS=(
  an_upgrade_and_a_restart_under_a_plain_unit_stop_no_container
  down_names_the_unit
  one_command_installs_the_service
  limits_outlast_a_reload_of_systemd
  pods_and_the_machine_share_the_network
  a_firewall_is_named_until_it_lets_pods_pass
  a_further_frontend_costs_linear_time
  a_pod_that_takes_all_memory_ends_alone
  a_shutdown_gives_pods_their_grace_and_no_more
  power_cuts_lose_no_write_pod_or_image
  down_leaves_nothing
  up_survives_a_cut_at_its_first_start_and_a_pod_that_fills_the_disk
  up_survives_a_guaranteed_pod_and_starts_on_a_full_disk
  a_worker_with_the_systemd_driver_runs_beside_a_server
  a_server_joins_and_leaves
)

# So that a scenario need not wait five minutes for the end of the last one's condition.
BRIEF_PRESSURE=--agent-arg=--eviction-pressure-transition-period=5s

install_package() {
  as_user 'cat >keelson.deb; sudo dpkg -i keelson.deb; rm keelson.deb; sync' <"$1"
}

an_upgrade_and_a_restart_under_a_plain_unit_stop_no_container() {
  power_on
  install_package "$OLD_PACKAGE"
  as_root 'cat >/etc/systemd/system/plain.service; systemctl start plain' <<END
[Service]
ExecStart=/usr/bin/keelson server --data-dir=/var/lib/keelson --runtime=containerd
Restart=always
END
  use_cluster
  start_web
  install_package "$PACKAGE"
  keeps_containers as_user 'sudo systemctl restart plain'
}

down_names_the_unit() {
  prints '*systemctl disable --now plain.service*' as_user 'sudo keelson down'
  answers 30080 busybox
}

one_command_installs_the_service() {
  as_user 'sudo systemctl stop plain'
  prints '*did not start*--secure-port*' as_user 'sudo keelson install service server --secure-port=22'
  prints disabled as_root 'systemctl is-enabled keelson-server'
  keeps_containers as_user "sudo HTTPS_PROXY=http://$GATEWAY:9 keelson install service server --tls-san=api.test $BRIEF_PRESSURE"
  kubectl --tls-server-name=api.test get --raw=/readyz
  prints "*HTTPS_PROXY=http://$GATEWAY:9*" as_root 'xargs -0 </proc/$(pgrep -x containerd)/environ'
  as_root 'rm /etc/keelson/environment'
}

limits_outlast_a_reload_of_systemd() {
  pod limited 'until [ -e /tmp/go ]; do sleep 2; done; tail /dev/zero' 'resources: {limits: {cpu: 500m, memory: 32Mi}}' 'restartPolicy: Never'
  await prints Running field pod/limited .status.phase
  as_root 'systemctl daemon-reload'
  prints $'50000 100000\n33554432*' kubectl exec limited -- sh -c 'cd /sys/fs/cgroup; cat cpu.max memory.max; : >/tmp/go'
  # The weight of one core, in the cgroup that competes with the machine's services.
  prints 39 as_root 'cd /sys/fs/cgroup; cat keelson/cpu.weight 2>/dev/null || cat keelson.slice/cpu.weight'
  await prints OOMKilled field pod/limited '.status.containerStatuses[0].state.terminated.reason'
  kubectl delete pod limited
}

pods_and_the_machine_share_the_network() {
  prints neighbour as_root "busybox wget -qO- $NEIGHBOUR"
  fetches outside.test neighbour
  as_root 'dnsmasq --conf-file=/dev/null --no-resolv --bind-interfaces --pid-file=/run/dnsmasq.pid; ip route flush proto 107'
  fetches web busybox
  as_root 'kill $(cat /run/dnsmasq.pid)'
  prints '' warnings_of keelson-server
}

a_firewall_is_named_until_it_lets_pods_pass() {
  as_root "systemctl start nftables; ufw allow from $GATEWAY; ufw --force enable"
  await prints '*ufw allow from*' warnings_of keelson-server
  as_root "$(warnings_of keelson-server | grep -om 1 'ufw allow from [0-9./]*')"
  keeps_containers as_user 'sudo systemctl restart keelson-server'
  prints '' warnings_of keelson-server
  as_root 'ufw disable'
}

# frontends NUMBER ADDRESSES PORTS: a Service for `web` with external addresses, once it is served.
frontends() {
  kubectl create --validate=false -f - >/dev/null <<END
{apiVersion: v1, kind: Service, metadata: {name: many-$1, labels: {many: "yes"}}, spec: {selector: {run: web},
  externalIPs: [$(seq -s , -f "198.18.$1.%g" "$2")], ports: [$(seq "$3" | sed 's/.*/{name: p&, port: &, targetPort: 80},/')]}}
END
  await prints busybox curl -sS --max-time 2 "http://198.18.$1.1:1"
}

# The agent's milliseconds in the kernel for one further frontend: the mean of five, with the numbers from $1 on.
cost_of_a_frontend() {
  local ticks='cut -d " " -f 15 /proc/$(cat /var/lib/keelson-agent/agent.lock)/stat' before number
  before=$(as_root "$ticks")
  for number in $(seq "$1" $(($1 + 4))); do frontends "$number" 1 1; done
  echo $((($(as_root "$ticks") - before) * 10 / 5))
}

a_further_frontend_costs_linear_time() {
  local few many
  ip route replace 198.18.0.0/16 via "$GUEST"
  frontends 1 50 10
  few=$(cost_of_a_frontend 10)
  frontends 2 150 10
  many=$(cost_of_a_frontend 20)
  echo "figure: a further frontend takes $few ms in Linux $(as_root 'uname -r') beside 500, and $many ms beside 2,000"
  # Four times as many; the square would be 16.
  ((many <= 6 * few + 50))
  kubectl delete service -l many --wait=false
}

await_no_pressure() { await prints '' field node/guest .spec.taints; }

a_pod_that_takes_all_memory_ends_alone() {
  pod hog 'tail /dev/zero' '' 'restartPolicy: Never'
  keeps_server keeps_containers await prints Failed field pod/hog .status.phase
  kubectl delete pod hog
  await_no_pressure
}

a_shutdown_gives_pods_their_grace_and_no_more() {
  local began
  pod polite 'cat /data/log; trap "sleep 10; echo saved >>/data/log; exit" TERM; echo waits; sleep 9999 & wait' \
    'lifecycle: {preStop: {exec: {command: [sh, -c, "echo hook >/data/log"]}}}' 'terminationGracePeriodSeconds: 200, restartPolicy: OnFailure'
  await prints '*waits' kubectl logs polite
  began=$SECONDS
  as_root 'systemctl poweroff' || true
  await_power_off
  echo "figure: a shutdown takes $((SECONDS - began)) s with a pod that needs 10 s, and one that ignores SIGTERM"
  # systemd would wait 90 s for a process that is left.
  ((SECONDS - began < 90))
  power_on
  answers 30080 busybox
  # Its exit code 0 has not completed it.
  await prints $'hook\nsaved\nwaits' kubectl logs polite
  kubectl delete pod polite --now
}

# Creates ConfigMaps until one fails, and notes each that was acknowledged.
write_until_cut() {
  local count=0
  while kubectl create configmap "$1-$((++count))" --request-timeout=20s -o name >>acknowledged 2>/dev/null; do sleep 3; done
}

# cut_within SECONDS EVENT: a power cut at a seeded moment, and the boot after it.
cut_within() {
  local tenths=$((RANDOM % ($1 * 10)))
  sleep "$((tenths / 10)).$((tenths % 10))"
  cut_power
  echo "a cut came $tenths tenths of a second after $2"
  power_on
}

# Each round has two cuts: one into new work, and one into the recovery from that.
power_cuts_lose_no_write_pod_or_image() {
  local round name
  RANDOM=$SEED
  for round in $(seq $((CUTS / 2))); do
    name=round$round
    write_until_cut "$name" &
    case $((round % 3)) in
      1) load_image "$name" && serve "$name" "$name" 8081 && answers 8081 "$name" ;;
      2) load_image "$name" && serve "$name" "$name" 8081 ;;
      0) load_image "$name" &>/dev/null & ;;
    esac
    cut_within 8 "the work of $name"
    as_root 'until pgrep -x containerd; do sleep 2; done'
    cut_within 40 "the start of containerd"
    answers 30080 busybox
    # A load that was not acknowledged is repeated, and must not take over damaged files.
    ((round % 3 != 0)) || { load_image "$name" && serve "$name" "$name" 8081; }
    answers 8081 "$name"
    kubectl get configmaps -o name >stored
    prints '' grep -vxFf stored acknowledged
    kubectl delete pod "$name"
  done
  test -s acknowledged
  echo "figure: $(wc -l <acknowledged) acknowledged writes are there after $((2 * round)) power cuts"
}

assert_no_node() {
  prints '' as_root '{ ls /sys/fs/cgroup; cat /proc/mounts; ip address; nft list tables; ps -e; } |
    grep -E "keelson|containerd|httpd|kl[0-9a-f]{8}|10\.96\.0\.10" || ip route show table all proto 107'
}

down_leaves_nothing() {
  as_user 'sudo systemctl disable --now keelson-server; sudo keelson down --purge; sudo rm -r /var/lib/keelson'
  assert_no_node
}

start_up() {
  as_user "sudo setsid -f keelson up $BRIEF_PRESSURE >>/dev/shm/up.log 2>&1 </dev/null"
  use_cluster "$(as_user pwd)/.kube/config"
}

# Takes every block, root's too.
FILL='for size in 1024M 64M 4M 256K 4K; do while fallocate -l $size /data/$((n += 1)); do :; done; done 2>/dev/null'

up_survives_a_cut_at_its_first_start_and_a_pod_that_fills_the_disk() {
  start_up
  await as_root 'grep -q "node agent started" /dev/shm/up.log'
  cut_power
  # The oldest x86-64, without SSE4 and PCLMULQDQ.
  power_on qemu64
  start_up
  start_web

  pod filler "while :; do $FILL; sleep 1; done"
  keeps_server keeps_containers await prints Evicted field pod/filler .status.reason
  kubectl delete pod filler
  await_no_pressure
}

up_survives_a_guaranteed_pod_and_starts_on_a_full_disk() {
  local memory
  memory=$(field node/guest .status.allocatable.memory)
  memory=$(($(numfmt --from=auto "$memory") >> 20))
  pod large "dd if=/dev/zero bs=$((memory - 30))M count=1 | { dd bs=1 count=1; echo holds; sleep 9999; }" \
    "resources: {limits: {cpu: 900m, memory: ${memory}Mi}}"
  keeps_server await prints '*holds' kubectl logs large
  prints '' as_root 'dmesg | grep "Killed process"'
  prints -999 as_root 'for pid in $(pgrep -x keelson); do cat /proc/$pid/oom_score_adj; done | uniq'

  # The disk is full of files that no eviction removes.
  echo '{"metadata": {"generateName": "c"}}' >generated.json
  as_root "pkill -KILL -x keelson; mkdir /data; $FILL"
  start_up
  await prints '*database space exceeded*' kubectl create --raw=/api/v1/namespaces/default/configmaps -f generated.json
  kubectl delete pod large --force
  as_root 'rm -r /data'
  await kubectl annotate --overwrite node guest written=again
  as_user 'sudo keelson down --purge'
  await assert_no_node
}

a_worker_with_the_systemd_driver_runs_beside_a_server() {
  as_user 'sudo keelson install service server --runtime=simulated --name=first'
  use_cluster
  as_user 'sudo keelson install service join "$(sudo keelson token create --data-dir=/var/lib/keelson)" --cgroup-driver=systemd'
  start_web
  limits_outlast_a_reload_of_systemd
  keeps_containers as_root 'rm /etc/keelson/token; systemctl stop keelson-server; systemctl restart keelson-join; systemctl start keelson-server'
  a_shutdown_gives_pods_their_grace_and_no_more
  prints '*disabled keelson-join.service*' as_user 'sudo keelson leave --root-dir=/var/lib/keelson-agent --force --timeout=20s'
  down_leaves_nothing
}

a_server_joins_and_leaves() {
  "$PROGRAM" server --data-dir=first --advertise-address="$GATEWAY" &>first.log &
  await test -s first/server-token
  cp first/certificates/admin.conf kubeconfig
  as_user "sudo keelson install service join $(<first/server-token)"
  start_web
  kubectl delete pod web
  prints '*disabled keelson-join.service*' as_user 'sudo keelson leave --data-dir=/var/lib/keelson --reset'
  assert_no_node
}
