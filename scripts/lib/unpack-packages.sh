#!/bin/sh
# unpack-packages.sh FOLDER PACKAGE...: unpacks packages of the distribution into FOLDER. It installs nothing and needs no root.
set -eu

mkdir -p "$1"
folder=$(realpath "$1")
shift
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# Package lists of our own, for a machine whose lists are missing or old.
with_own_lists() {
  mkdir -p lists/partial cache
  apt-get -qq -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work/cache" "$@" >&2
}

if ! apt-get -qq download "$@" >/dev/null 2>&1; then
  # One source that fails does not keep the others from serving.
  with_own_lists update || true
  with_own_lists download "$@" || {
    echo "error: apt-get cannot download $*" >&2
    echo "  help: read the lines above; this needs Debian or Ubuntu, and a way to its packages" >&2
    exit 1
  }
fi
for package in *.deb; do dpkg-deb --extract "$package" "$folder"; done
