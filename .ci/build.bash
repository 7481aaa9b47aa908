# The settings of the builds in .ci/run and .ci/test, which source this file in the root of the repository.

# A build from nothing is faster without incremental compilation and debug information, and in few codegen units. A
# folder with an incremental build keeps its settings.
compgen -G "${CARGO_TARGET_DIR:-target}/debug/incremental/*" >/dev/null ||
    export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0} CARGO_PROFILE_DEV_DEBUG=${CARGO_PROFILE_DEV_DEBUG:-0} \
        CARGO_PROFILE_DEV_CODEGEN_UNITS=${CARGO_PROFILE_DEV_CODEGEN_UNITS:-4}

# with_huge_pages COMMAND...: makes the compiler's allocator, jemalloc, ask for transparent huge pages, which speeds up
# a build. The variable is not exported, because servers under test, such as Redis, read it too.
with_huge_pages() {
    MALLOC_CONF=${MALLOC_CONF-thp:always} "$@"
}
