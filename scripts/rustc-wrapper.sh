#!/usr/bin/env bash
# Compiles the test programs of the dev profile without optimization, which takes about a quarter of the time.
# Cargo's profiles cannot do this without also affecting the libraries that the simulator and the server use.
#
# .cargo/config.toml makes cargo call this script in place of rustc for the workspace's own crates.
set -euo pipefail

case " $* " in
    # These tests would lose more time running than they gain.
    *" --crate-name quorate_paxos "*) ;;
    *" --test "*) set -- "${@/#opt-level=1/opt-level=0}" ;;
esac
exec "$@"
