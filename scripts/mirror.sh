#!/usr/bin/env bash
# Runs a command in the mirror, a copy of this checkout in $QUORATE_CACHE/tree, inside scripts/env.sh.
#
#   scripts/mirror.sh cargo test -p quorate-storage
#
# Cargo compiles a crate again if its path or a modification time differs, and a new clone changes both. The mirror
# has a fixed path, and a file in it is rewritten only when its content changes. Files that git ignores are not
# mirrored. Other files that the command creates or changes are copied back to the checkout. Deletions are not, so
# it is always safe to empty the cache.
#
# Commands of one checkout can run at the same time. Those of another checkout wait for them.
set -euo pipefail
checkout=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
(($#)) || { echo "usage: scripts/mirror.sh COMMAND..." >&2 && exit 2; }
eval "$("$checkout/scripts/env.sh")"
state=$QUORATE_CACHE/tree.state
mkdir -p "$QUORATE_CACHE/tree" "$state"
mirror=$(cd "$QUORATE_CACHE/tree" && pwd -P)
[[ $checkout != "$mirror" ]] || exec "$@"

# Compares and copies with a private repository, which has one index for each side. The checkout need not be a clone.
git_in() { # checkout or mirror, arguments...
    env -u GIT_OBJECT_DIRECTORY -u GIT_COMMON_DIR GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 \
        GIT_DIR="$state/git" GIT_INDEX_FILE="$state/$1.index" GIT_WORK_TREE="${!1}" git -C "${!1}" "${@:2}"
}

copy_back() {
    local before changes
    before=$(git_in mirror write-tree)
    git_in mirror add --all
    changes=$(git_in mirror diff --cached --binary --no-renames --diff-filter=d "$before")
    # A binary patch ends in an empty line, which the substitution has removed.
    [[ -z $changes ]] || git_in checkout apply --whitespace=nowarn <<<"$changes"$'\n' ||
        { echo "mirror: the checkout has changed too; the command's changes to these files are discarded" >&2 && false; }
}

take_over() {
    # The objects are needed only while copying, so a new repository keeps the state small.
    rm -rf "$state"/{git,*.index,owner} "$mirror"/{.git,.cargo/local.toml}
    env -u GIT_DIR -u GIT_WORK_TREE git init --quiet --bare --template= "$state/git"
    echo "$checkout" >"$state/owner"
}

# Descriptor 9 is locked while files are copied. Running commands share the lock on descriptor 8.
exec 9>"$state/copying" 8>"$state/running"
flock 9
until [[ -f $state/owner && $(<"$state/owner") == "$checkout" ]]; do
    if flock --nonblock 8; then
        take_over
    else
        echo "mirror: waiting for a command in $(<"$state/owner"); to run both at once, set another QUORATE_CACHE" >&2
        # That command needs the other lock to finish.
        flock --unlock 9
        flock 8
        flock --unlock 8
        flock 9
    fi
done
rm -f "$state"/*.index.lock
if flock --nonblock 8; then
    # Any difference is left over from an interrupted command, and is overwritten below.
    git_in mirror add --all
else
    # Another command of this checkout is running, and may have changed files.
    copy_back || true
fi
flock --shared 8
git_in checkout add --all
git_in mirror read-tree --reset -u "$(git_in checkout write-tree)"
[[ ! -f $checkout/.cargo/local.toml ]] || cp -p "$checkout/.cargo/local.toml" "$mirror/.cargo/"
rm -f "$mirror/.git"
if [[ -e $checkout/.git ]]; then
    echo "gitdir: $(git -C "$checkout" rev-parse --absolute-git-dir)" >"$mirror/.git"
    : "${QUORATE_COMMIT:=$(git -C "$checkout" rev-parse --short=8 HEAD)}"
fi
export QUORATE_COMMIT=${QUORATE_COMMIT:-unknown}
flock --unlock 9

directory=$(pwd -P)/
[[ $directory == "$checkout"/* && -d $mirror${directory#"$checkout"} ]] || directory=$checkout
status=0
(cd "$mirror${directory#"$checkout"}" && exec setpriv --pdeathsig TERM "$@") 8>&- 9>&- || status=$?

flock 9
copy_back || status=1
exit "$status"
