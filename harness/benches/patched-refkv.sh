#!/usr/bin/env bash
# Builds the committed reference KV with a patch of this folder, and prints the folder for `-o programs=`.
#
#   patched-refkv.sh fresh
set -euo pipefail
[ $# = 1 ] || { sed -n '2,4s/^# \{0,1\}//p' "$0" >&2; exit 2; }
cd "$(dirname "$0")/../.."

patch=$PWD/harness/benches/$1.patch
work=$(realpath -m "${CARGO_TARGET_DIR:-target}/patched-refkv")
programs=$work/$1-$(git rev-parse HEAD:targets/refkv HEAD:Cargo.lock | cat - "$patch" | sha256sum | cut -c 1-12)
if [ ! -x "$programs/refkv" ]; then
    rm -rf "$work/source"
    mkdir -p "$work/source"
    git archive HEAD | tar -x -m -C "$work/source"
    cd "$work/source"
    patch -s -p1 <"$patch" >&2
    # As an example it would need the crates of the tests.
    mv targets/refkv/examples/refkv.rs targets/refkv/src/main.rs
    cargo build --quiet --release --locked -p squall-refkv --target-dir "$work"
    install -D "$work/release/squall-refkv" "$programs/refkv"
fi
echo "$programs"
