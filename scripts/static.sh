#!/usr/bin/env bash
# Builds the release binary with glibc inside, for the image: target/dist/static/quorate, stripped, and beside it
# quorate.full with its symbols. Called inside scripts/env.sh.
#
# Machines get the other one (release.sh): their glibc may look names up by libraries of its own, which this one must not load.
set -euo pipefail
folder=${DIST_DIR:-$CARGO_TARGET_DIR/dist}/static

flags=(-C target-feature=+crt-static)
if [[ -n ${STATIC_LINKER:-} ]]; then
    # C++ code for glibc 2.28 refers to these weakly, so a static link would leave them out and call null pointers.
    for function in pthread_{create,detach,equal,join,once,self,getspecific,setspecific,key_create,key_delete} \
        pthread_mutex_{init,destroy,lock,timedlock,trylock,unlock} pthread_mutexattr_{init,destroy,settype} \
        pthread_cond_{init,destroy,broadcast,signal,timedwait,wait} pthread_rwlock_{{,try}{rd,wr}lock,unlock} sched_yield; do
        flags+=("-Clink-arg=-Wl,--undefined=$function")
    done
fi
cargo rustc --release -p quorate --bin quorate -- "${flags[@]}"
install -D "$CARGO_TARGET_DIR/${CARGO_BUILD_TARGET:-.}/release/quorate" "$folder/quorate.full"
install --strip --strip-program="${STRIP:-strip}" "$folder/quorate.full" "$folder/quorate"
