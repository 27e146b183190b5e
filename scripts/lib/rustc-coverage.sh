#!/bin/sh
# The compiler for fuzzing: RUSTC_WORKSPACE_WRAPPER of scripts/fuzz. Our own crates report which branches ran and what was
# compared; dependencies and everything that runs while building stay as they are, so they come from the common cache.
#
# These are options of LLVM that a stable compiler takes; cargo calls this file with the compiler as the first argument.
set -eu

level=1
for word in "$@"; do
  case $word in
    build_script_* | proc-macro) exec "$@" ;;
    # The control plane and the load generator, which come along with the program's settings. Targets reach little of them.
    keelson_apiserver | keelson_cel | keelson_controllers | keelson_controlplane | keelson_custom | keelson_kinds | keelson_local | \
      keelson_merge | keelson_openapi | keelson_client | keelson_node | keelson_scheduler | keelson_inprocess | \
      keelson_kubeconfig | keelson_bench | keelson_agent | keelson_cgroups | keelson_cri | keelson_dns | keelson_kuberuntime | \
      keelson_network | keelson_podconfig | keelson_prober | keelson_volumes) exec "$@" -Copt-level=0 ;;
    # Large crates of which a target reaches a small parser.
    keelson | keelson_ctl | keelson_join | keelson_node_server | keelson_resource_metrics) level=0 ;;
  esac
done
exec "$@" -Copt-level=$level -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
  -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
  -Cllvm-args=-sanitizer-coverage-trace-compares
