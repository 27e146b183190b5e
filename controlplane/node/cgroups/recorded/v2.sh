#!/bin/sh
# Prints the cgroup v2 files of a throttled container and its parents, for v2.txt. Needs root on a throwaway machine that has only
# cgroup v2, and a block device to read from. v2.txt is from Debian 12's User-Mode Linux, whose version its first entry has.
#
#   v2.sh /dev/DEVICE >v2.txt
set -eu

device=$1
pod=kubepods/burstable/pod1-2
cd /sys/fs/cgroup
mkdir -p $pod/abc
for parent in . kubepods kubepods/burstable $pod; do echo '+cpu +io +memory +pids' >"$parent"/cgroup.subtree_control; done
echo 39 >$pod/cpu.weight
echo '20000 100000' >$pod/cpu.max
echo 64M >$pod/memory.max
mkfifo /run/loaded
sh -c 'echo $$ >"$1/cgroup.procs"; exec 3<"$2"; head -c 4M <&3 | sha256sum >/run/loaded; exec sleep 60' sh $pod/abc "$device" &
cat /run/loaded >/dev/null

printf '==> kernel <==\n%s\n\n' "$(uname -r)"
for cgroup in . kubepods kubepods/burstable $pod $pod/abc; do
  for file in cgroup.controllers cgroup.subtree_control cpu.max cpu.stat cpu.weight io.stat memory.current memory.max \
    memory.swap.current pids.current pids.max; do
    [ ! -e "$cgroup"/$file ] || printf '==> %s <==\n%s\n\n' "$cgroup"/$file "$(cat "$cgroup"/$file)"
  done
done
for cgroup in . $pod; do printf '==> %s <==\n%s\n\n' "$cgroup"/memory.stat "$(cat "$cgroup"/memory.stat)"; done
kill $!
