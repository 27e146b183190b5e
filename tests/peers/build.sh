#!/usr/bin/env bash
# Builds the real peers that the tests compare Keelson with: etcd, etcdctl and etcdutl of one pinned release,
# from the Go module proxy, and the small Go and Python client environments; kube-apiserver and kubectl by name.
#
# Everything goes to a cache outside the clone, one folder per name and version, and a folder that is complete
# is left alone, so the script is cheap to call again. The versions are those of tests/peers/etcd/go.mod, of
# tests/peers/kubernetes/go.mod and of tests/clients/go/go.mod; their go.sum files pin every byte.
#
#   tests/peers/build.sh            those of the first ring; --first-ring prints their names
#   tests/peers/build.sh kubernetes Kubernetes' servers and its other clients: half an hour of compiling
#   tests/peers/build.sh etcd ...   only the named ones: etcd etcdctl etcdutl go-client rust-client promql promtool pprof python
#                                   kube-codec kube-testdata kube-apiserver kube-controller-manager kube-scheduler kubectl
#                                   kubectl-1.25 kubectl-1.29 kube-peer kube-go-client kube-rust-client kube-agent kube-envtest
#                                   kube-extension kube-scheduling helm-3 helm-4 kubelet kube-proxy coredns node-tools
#                                   benchmark (etcd's load generator, for bench/compare.sh) etcdctl-debian actionlint
set -euo pipefail

readonly FIRST_RING=(etcd etcdctl etcdutl etcdctl-debian go-client pprof python kubectl kube-codec kube-testdata kube-go-client kube-agent)
if [[ $* == --first-ring ]]; then
  echo "${FIRST_RING[*]}"
  exit
fi

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
tests=$(dirname "$here")
unpack=$tests/../scripts/lib/unpack-packages.sh
cache=${KEELSON_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/keelson}/peers
mkdir -p "$cache"

# Less work for Go's compiler, with the same machine code: it collects garbage seldom, and writes no debug information, which the
# linker would drop.
plain_flags=$(go env GOFLAGS)
GOFLAGS="$plain_flags -gcflags=all=-dwarf=false"
export GOFLAGS GOGC=400 GOMEMLIMIT=3GiB

etcd_version() {
  (cd "$here/etcd" && go list -m -f '{{.Version}}' go.etcd.io/etcd/server/v3)
}

# Builds one tool of the pinned etcd release. $1 is the name of the binary, $2 its package.
build_etcd_tool() {
  local name=$1 package=$2 version folder
  version=$(etcd_version)
  folder=$cache/$name-${version#v}
  if [[ ! -x $folder/$name ]]; then
    echo "building $name ${version}" >&2
    mkdir -p "$folder"
    (cd "$here/etcd" && CGO_ENABLED=0 nice go build -mod=readonly -trimpath -ldflags '-s -w' -o "$folder/$name.new" "$package")
    mv "$folder/$name.new" "$folder/$name"
  fi
  echo "$folder/$name"
}

# Builds a program of the pinned Kubernetes release, such as kube-apiserver. What `GET /version` and the user
# agent say is set when linking, as in a release; without it both call themselves v0.0.0-master.
build_kubernetes_tool() {
  local name=$1 version folder minor flags started
  version=$(cd "$here/kubernetes" && go list -m -f '{{.Version}}' k8s.io/kubernetes)
  folder=$cache/$name-${version#v}
  if [[ ! -x $folder/$name ]]; then
    echo "building $name ${version}: some minutes on the first run" >&2
    started=$SECONDS
    mkdir -p "$folder"
    minor=${version#v1.}
    flags='-s -w'
    for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
      flags+=" -X $package.gitVersion=$version -X $package.gitMajor=1 -X $package.gitMinor=${minor%%.*} -X $package.gitTreeState=clean"
    done
    (cd "$here/kubernetes" && CGO_ENABLED=0 nice go build -mod=readonly -trimpath -ldflags "$flags" -o "$folder/$name.new" "k8s.io/kubernetes/cmd/$name")
    mv "$folder/$name.new" "$folder/$name"
    echo "built $name ${version} in $(((SECONDS - started + 59) / 60)) minutes" >&2
  fi
  echo "$folder/$name"
}

# kubectl of an older release, from its own module: what is named is the minor, as in kubectl-1.25.
build_old_kubectl() {
  local minor=${1#kubectl-} version folder flags
  version=$(cd "$here/kubectl/$minor" && go list -m -f '{{.Version}}' k8s.io/kubectl)
  version=v1.${version#v0.}
  folder=$cache/kubectl-${version#v}
  if [[ ! -x $folder/kubectl ]]; then
    echo "building kubectl ${version}" >&2
    mkdir -p "$folder"
    flags='-s -w'
    for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
      flags+=" -X $package.gitVersion=$version -X $package.gitMajor=1 -X $package.gitMinor=${minor#1.}"
    done
    (cd "$here/kubectl/$minor" && CGO_ENABLED=0 nice go build -mod=readonly -trimpath -ldflags "$flags" -o "$folder/kubectl.new" .)
    mv "$folder/kubectl.new" "$folder/kubectl"
  fi
  echo "$folder/kubectl"
}

# Helm by its major version, as in helm-4; both are pinned by one module file.
build_helm() {
  local module=helm.sh/helm/v${1#helm-} version folder
  version=$(cd "$here/helm" && go list -m -f '{{.Version}}' "$module")
  folder=$cache/helm-${version#v}
  if [[ ! -x $folder/helm ]]; then
    echo "building helm ${version}" >&2
    mkdir -p "$folder"
    (cd "$here/helm" && CGO_ENABLED=0 nice go build -mod=readonly -trimpath -ldflags "-s -w -X $module/internal/version.version=$version" -o "$folder/helm.new" "$module/cmd/helm")
    mv "$folder/helm.new" "$folder/helm"
  fi
  echo "$folder/helm"
}

# Upstream's example of an extension API server, of the pinned Kubernetes release.
build_kube_extension() {
  local version folder
  version=$(cd "$here/extension" && go list -m -f '{{.Version}}' k8s.io/sample-apiserver)
  folder=$cache/kube-extension-${version#v}
  if [[ ! -x $folder/kube-extension ]]; then
    echo "building the extension API server ${version}" >&2
    mkdir -p "$folder"
    (cd "$here/extension" && CGO_ENABLED=0 nice go build -mod=readonly -trimpath -ldflags '-s -w' -o "$folder/kube-extension.new" k8s.io/sample-apiserver)
    mv "$folder/kube-extension.new" "$folder/kube-extension"
  fi
  echo "$folder/kube-extension"
}

# own NAME FOLDER BUILD [PACKAGE]: a program of ours, built in its folder by one of the two below. It changes with the tests, and
# clones may differ: what counts is the text of its sources, not their age.
own() {
  local name=$1 source=$2 build=$3 package=${4:-.} folder=$cache/$1 texts
  texts=$(cd "$source" && find . -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum | cut -c1-16)
  if [[ ! -x $folder/keelson-$name || $(cat "$folder/texts" 2>/dev/null) != "$texts" ]]; then
    echo "building $name" >&2
    mkdir -p "$folder"
    (cd "$source" && "$build" "$folder" "keelson-$name" "$package")
    mv "$folder/keelson-$name.new" "$folder/keelson-$name"
    echo "$texts" >"$folder/texts"
  fi
  echo "$folder/keelson-$name"
}

in_go() {
  CGO_ENABLED=0 nice go build -mod=readonly -trimpath -ldflags '-s -w' -o "$1/$2.new" "$3"
}

in_rust() {
  if [[ $2 == keelson-rust-client ]] && ! command -v protoc >/dev/null; then
    echo "etcd's client in Rust needs protoc: apt-get install protobuf-compiler" >&2
    exit 1
  fi
  CARGO_TARGET_DIR=$1/target nice cargo build --quiet --locked
  cp "$1/target/debug/$2" "$1/$2.new"
}

# Prometheus' own tool for rule files, without its service discoveries: with them it
# is three times as much to compile.
build_promtool() {
  local version folder
  version=$(cd "$here/promtool" && go list -m -f '{{.Version}}' github.com/prometheus/prometheus)
  folder=$cache/promtool-${version#v}
  if [[ ! -x $folder/promtool ]]; then
    echo "building promtool ${version}" >&2
    mkdir -p "$folder"
    (cd "$here/promtool" && CGO_ENABLED=0 nice go build -mod=readonly -tags remove_all_sd -trimpath -ldflags '-s -w' -o "$folder/promtool.new" github.com/prometheus/prometheus/cmd/promtool)
    mv "$folder/promtool.new" "$folder/promtool"
  fi
  echo "$folder/promtool"
}

# Go compiles its reader of profiles on first use, into its own cache: minutes on a busy machine, which no test should wait for.
build_pprof() {
  (cd "$tests" && GOFLAGS=$plain_flags nice go tool -n pprof)
}

# One object of each kind in each form, as k8s.io/api keeps them beside its sources.
build_kube_testdata() {
  local version module folder
  version=$(cd "$here/codec" && go list -m -f '{{.Version}}' k8s.io/api)
  folder=$cache/kube-testdata-${version#v}
  if [[ ! -d $folder/HEAD ]]; then
    echo "copying the recorded objects of Kubernetes ${version}" >&2
    module=$(cd "$here/codec" && go mod download -json k8s.io/api | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')
    rm -rf "$folder.new"
    mkdir -p "$folder.new"
    cp -R "$module/testdata/HEAD" "$folder.new/"
    chmod -R u+w "$folder.new"
    rm -rf "$folder"
    mv "$folder.new" "$folder"
  fi
  echo "$folder"
}

# The programs of a node from the distribution's packages, unpacked and not installed: bin/ has containerd, runc, a static busybox
# and nft, cni/ has upstream's plug-ins.
build_node_tools() {
  local folder=$cache/node-tools new name
  if [[ ! -d $folder ]]; then
    echo "unpacking containerd, runc, busybox, nft and the CNI plug-ins" >&2
    new=$(mktemp -d "$folder.XXXXXX")
    mkdir "$new"/{bin,cni,lib,packages}
    if ! "$unpack" "$new/packages/files" containerd runc busybox-static containernetworking-plugins nftables libnftables1 \
      libnftnl11 libmnl0 libjansson4 libxtables12 libedit2; then
      rm -rf "$new"
      echo "the packages could not be fetched: set KEELSON_TEST_NODE_TOOLS to a folder with these programs" >&2
      exit 1
    fi
    take() { cp "$(find "$new/packages/files" -type f -perm -100 -name "$1" -print -quit)" "$new/$2/"; }
    for name in containerd containerd-shim-runc-v2 ctr runc busybox; do take "$name" bin; done
    for name in bridge host-local loopback portmap; do take "$name" cni; done
    take nft lib
    find "$new/packages/files" -name 'lib*.so.*' -exec cp --no-dereference {} "$new/lib/" \;
    cat >"$new/bin/nft" <<'END'
#!/bin/sh
lib=$(dirname "$0")/../lib
LD_LIBRARY_PATH=$lib exec "$lib/nft" "$@"
END
    chmod 755 "$new" "$new/bin/nft"
    rm -rf "$new/packages"
    mv -T "$new" "$folder"
  fi
  echo "$folder"
}

# The distribution's etcdctl, which is some releases older than ours.
build_debian_etcdctl() {
  local folder=$cache/etcdctl-debian
  if [[ ! -x $folder/etcdctl ]]; then
    "$unpack" "$folder/files" etcd-client
    mv "$folder/files/usr/bin/etcdctl" "$folder/"
    rm -rf "$folder/files"
  fi
  echo "$folder/etcdctl"
}

# CoreDNS with two of its plug-ins. Only the recorder of the DNS comparison needs it.
build_coredns() {
  local version folder
  version=$(cd "$here/coredns" && go list -m -f '{{.Version}}' github.com/coredns/coredns)
  folder=$cache/coredns-${version#v}
  if [[ ! -x $folder/coredns ]]; then
    echo "building coredns ${version}" >&2
    mkdir -p "$folder"
    (cd "$here/coredns" && in_go "$folder" coredns .)
    mv "$folder/coredns.new" "$folder/coredns"
  fi
  echo "$folder/coredns"
}

# A virtual environment that holds the Python clients, keyed by the content of the requirements file.
build_python() {
  local requirements=$tests/clients/python/requirements.txt key folder
  key=$(sha256sum "$requirements" | cut -c1-12)
  folder=$cache/python-$key
  if [[ ! -e $folder/complete ]]; then
    echo "creating the Python client environment" >&2
    rm -rf "$folder"
    python3 -m venv "$folder"
    "$folder/bin/pip" install --quiet --disable-pip-version-check --requirement "$requirements"
    touch "$folder/complete"
  fi
  echo "$folder/bin/python"
}

build() {
  case $1 in
    etcd) build_etcd_tool etcd go.etcd.io/etcd/server/v3 ;;
    etcdctl) build_etcd_tool etcdctl go.etcd.io/etcd/etcdctl/v3 ;;
    etcdutl) build_etcd_tool etcdutl go.etcd.io/etcd/etcdutl/v3 ;;
    etcdctl-debian) build_debian_etcdctl ;;
    actionlint) own actionlint "$here/actionlint" in_go github.com/rhysd/actionlint/cmd/actionlint ;;
    benchmark) build_etcd_tool benchmark go.etcd.io/etcd/v3/tools/benchmark ;;
    kube-apiserver | kube-controller-manager | kube-scheduler | kubectl | kubelet | kube-proxy) build_kubernetes_tool "$1" ;;
    kubectl-*) build_old_kubectl "$1" ;;
    helm-*) build_helm "$1" ;;
    kube-peer) own kube-peer "$here/kubernetes" in_go ./peer ;;
    kube-scheduling) own kube-scheduling "$here/scheduler" in_go ;;
    go-client) own "$1" "$tests/clients/go" in_go ;;
    rust-client) own "$1" "$tests/clients/rust" in_rust ;;
    kube-go-client) own "$1" "$tests/clients/kubernetes/go" in_go ;;
    kube-agent) own "$1" "$tests/clients/kubernetes/agent" in_go ;;
    kube-extension) build_kube_extension ;;
    kube-envtest) own "$1" "$tests/clients/kubernetes/envtest" in_go ;;
    kube-rust-client) own "$1" "$tests/clients/kubernetes/rust" in_rust ;;
    promql) own promql "$here/promql" in_go ;;
    promtool) build_promtool ;;
    pprof) build_pprof ;;
    kube-codec) own kube-codec "$here/codec" in_go ;;
    kube-testdata) build_kube_testdata ;;
    python) build_python ;;
    node-tools) build_node_tools ;;
    coredns) build_coredns ;;
    *) echo "unknown peer: $1" >&2; exit 2 ;;
  esac
}

if [[ $# -eq 0 ]]; then
  set -- "${FIRST_RING[@]}"
fi
if [[ $* == kubernetes ]]; then
  set -- etcd etcdctl python kube-apiserver kube-controller-manager kube-scheduler kube-peer kubectl kubectl-1.25 \
    kubectl-1.29 helm-3 helm-4 kube-go-client kube-rust-client kube-agent kube-envtest kube-extension kube-scheduling
fi
for peer in "$@"; do
  build "$peer"
done
