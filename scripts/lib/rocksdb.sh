#!/bin/sh
# Gets RocksDB once per machine and hands it to every cargo build. Sourced by lib/common.sh.
#
# RocksDB is 343 C++ files and about half an hour of one core: far more than all of our own code. Cargo alone would
# build it once per profile and once per target folder. So it is kept in the cache, named after everything that can
# change it, and comes there in one of two ways:
#   ready-made   the same release from conda-forge, where micromamba is installed: seconds. For developing and testing.
#   built        by a throw-away cargo project. For releases and benchmarks, and for everybody without micromamba.
# A plain `cargo build` without these variables still works and builds RocksDB inside target/.

# What decides the library's bytes: crate, features, compiler, machine.
rocksdb_key() {
  {
    sed -n '/^name = "librocksdb-sys"/{n;p;}' Cargo.lock
    sed -n 's/^rocksdb = //p' Cargo.toml
    c++ -dumpfullversion
    c++ -dumpmachine
  } | short_hash
}

# The folder of the library that belongs to this clone.
rocksdb_dir() {
  rocksdb_version=$(sed -n 's/^rocksdb = .*version = "=\([^"]*\)".*/\1/p' Cargo.toml)
  printf '%s/rocksdb-%s-%s\n' "$(cache_dir)" "$rocksdb_version" "$(rocksdb_key)"
}

# Exports what the build script of the binding reads; gets the library first where it is missing.
ensure_rocksdb() {
  ROCKSDB_LIB_DIR=$(rocksdb_dir)
  # The ready-made one stays in use once it is there: a change of library compiles every crate above it again.
  if [ -f "$ROCKSDB_LIB_DIR/ready-made/librocksdb.a" ] ||
    { [ ! -f "$ROCKSDB_LIB_DIR/librocksdb.a" ] && fetch_rocksdb "$ROCKSDB_LIB_DIR/ready-made"; }; then
    export_rocksdb "$ROCKSDB_LIB_DIR/ready-made"
  else
    ensure_built_rocksdb
  fi
}

# The same, with a library built here.
ensure_built_rocksdb() {
  export_rocksdb "$(rocksdb_dir)"
  [ ! -f "$ROCKSDB_LIB_DIR/librocksdb.a" ] || return 0
  mkdir -p "$ROCKSDB_LIB_DIR"
  # Two clones may come here at once: the second waits and finds the library.
  exec 9>"$ROCKSDB_LIB_DIR/lock"
  if have flock && ! flock -n 9; then
    say "another clone is building RocksDB; waiting for it"
    flock 9
  fi
  [ -f "$ROCKSDB_LIB_DIR/librocksdb.a" ] || build_rocksdb "$ROCKSDB_LIB_DIR"
  exec 9>&-
}

# export_rocksdb FOLDER
export_rocksdb() {
  LIBCLANG_PATH=$(find_libclang)
  ROCKSDB_LIB_DIR=$1
  ROCKSDB_STATIC=1
  export LIBCLANG_PATH ROCKSDB_LIB_DIR ROCKSDB_STATIC
}

# fetch_rocksdb FOLDER: fails where conda-forge cannot be asked or lacks this release.
#
# Its archive needs snappy, bzip2 and zlib, which our own build leaves out, and a C++ library as new as its compiler's.
fetch_rocksdb() {
  { have micromamba && have apt-get; } || return 1
  rocksdb_release=$(sed -n '/^name = "librocksdb-sys"/{n;s/.*+\(.*\)"/\1/p;}' Cargo.lock)
  rocksdb_new=$1.new.$$
  if ! micromamba create -q -y --no-deps -p "$rocksdb_new/conda" -c conda-forge \
    "rocksdb=$rocksdb_release=*_default" 'libstdcxx-devel_linux-64>=14' >/dev/null 2>&1 ||
    ! scripts/lib/unpack-packages.sh "$rocksdb_new/conda/packages" libsnappy-dev libbz2-dev zlib1g-dev; then
    say "RocksDB $rocksdb_release is not to be had ready-made here"
    rm -rf "$rocksdb_new"
    return 1
  fi
  rocksdb_system=$rocksdb_new/conda/packages/usr/lib/$(c++ -dumpmachine)
  ar -M <<ARCHIVE
create $rocksdb_new/librocksdb.a
addlib $rocksdb_new/conda/lib/librocksdb.a
addlib $rocksdb_system/libsnappy.a
addlib $rocksdb_system/libbz2.a
addlib $rocksdb_system/libz.a
save
end
ARCHIVE
  find "$rocksdb_new/conda" -name 'libstdc++.a' -exec mv {} "$rocksdb_new/" \;
  rm -rf "$rocksdb_new/conda"
  # A rename is atomic: nobody ever links half a library. Whoever was faster has made the same.
  mv -T "$rocksdb_new" "$1" 2>/dev/null || rm -rf "$rocksdb_new"
}

# build_rocksdb FOLDER
#
# The binding's own build script compiles RocksDB, with its flags, in a throw-away project. What it is
# given is the list of sources in groups: most of the time goes into headers, which a group reads once. Upstream keeps its
# sources fit for that (`make unity_test` compiles all of them as one).
build_rocksdb() {
  step "building RocksDB: once per machine, some minutes on $(nproc) cores"
  rocksdb_work=$(mktemp -d "$1/build.XXXXXX")
  mkdir -p "$rocksdb_work/src"
  cp rust-toolchain.toml "$rocksdb_work/"
  : >"$rocksdb_work/src/lib.rs"
  cat >"$rocksdb_work/Cargo.toml" <<TOML
[package]
name = "rocksdb-once"
version = "0.0.0"
edition = "2024"

[workspace]
exclude = ["binding"]

[dependencies]
rocksdb = $(sed -n 's/^rocksdb = //p' Cargo.toml)
librocksdb-sys = { version = "=$(sed -n '/^name = "librocksdb-sys"/{n;s/version = "\([^+"]*\).*/\1/p;}' Cargo.lock)", default-features = false }
TOML
  (
    cd "$rocksdb_work" || exit 1
    unset ROCKSDB_LIB_DIR ROCKSDB_STATIC
    exec >build.log 2>&1
    rocksdb_group || exit 1
    CARGO_TARGET_DIR=$rocksdb_work/target LIBCLANG_PATH=$(find_libclang) cargo build --release
  ) 9>&- &
  rocksdb_pid=$!
  rocksdb_watch "$rocksdb_work" "$rocksdb_pid"
  if ! wait "$rocksdb_pid"; then
    tail -n 30 "$rocksdb_work/build.log" >&2
    fail "RocksDB could not be built" "the whole log is $rocksdb_work/build.log"
  fi
  rocksdb_built=$(find "$rocksdb_work/target" -name librocksdb.a | head -n 1)
  # A rename is atomic: nobody ever links half a library.
  mv "$rocksdb_built" "$1/librocksdb.a"
  rm -rf "$rocksdb_work"
}

# Sources in one group: more take more memory at once, 1.5 GB for each compiler, and save little.
ROCKSDB_GROUP=12

# Puts a copy of the binding into the folder `binding`, with its sources in groups.
rocksdb_group() {
  rocksdb_manifest=$(cargo metadata --format-version=1 | tr '"' '\n' | grep '/librocksdb-sys-[^/]*/Cargo.toml$' | head -n 1)
  [ -n "$rocksdb_manifest" ] || return 1
  cp -R "$(dirname "$rocksdb_manifest")" binding
  chmod -R u+w binding
  mkdir binding/rocksdb/groups
  grep -v '^util/build_version.cc$' binding/rocksdb_lib_sources.txt |
    awk -v size="$ROCKSDB_GROUP" '{
      file = sprintf("groups/%02d.cc", int((NR - 1) / size))
      printf "#include \"%s\"\n", $1 >("binding/rocksdb/" file)
      if ((NR - 1) % size == 0) print file
    }' >binding/groups.txt
  mv binding/groups.txt binding/rocksdb_lib_sources.txt
  printf '\n[patch.crates-io]\nlibrocksdb-sys = { path = "binding" }\n' >>Cargo.toml
}

# rocksdb_watch FOLDER PID: tells how much is compiled; on one line where somebody watches, else every 2 minutes.
rocksdb_watch() {
  rocksdb_seconds=0
  while kill -0 "$2" 2>/dev/null; do
    sleep 2
    rocksdb_seconds=$((rocksdb_seconds + 2))
    rocksdb_line="RocksDB: $(find "$1/target" -path '*librocksdb-sys*' -name '*.o' 2>/dev/null | wc -l) of\
 $(wc -l 2>/dev/null <"$1/binding/rocksdb_lib_sources.txt" || echo some) groups of files, $((rocksdb_seconds / 60)) min"
    if [ -t 2 ]; then
      printf '\r%s ' "$rocksdb_line" >&2
    elif [ $((rocksdb_seconds % 120)) -eq 0 ]; then
      say "$rocksdb_line"
    fi
  done
  [ ! -t 2 ] || printf '\n' >&2
}
