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
shopt -s inherit_errexit
checkout=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
(($#)) || { echo "usage: scripts/mirror.sh COMMAND..." >&2 && exit 2; }
eval "$("$checkout/scripts/env.sh")"
state=$QUORATE_CACHE/tree.state
mkdir -p "$QUORATE_CACHE/tree" "$state"
mirror=$(cd "$QUORATE_CACHE/tree" && pwd -P)
[[ $checkout != "$mirror" ]] || exec "$@"

excluded=/dev/null
[[ ! -e $checkout/.git ]] || excluded=$(git -C "$checkout" rev-parse --path-format=absolute --git-path info/exclude)

# Compares and copies with a private repository, which has one index for each side. The checkout need not be a clone.
git_in() { # checkout or mirror, arguments...
    env -u GIT_OBJECT_DIRECTORY -u GIT_COMMON_DIR GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 \
        GIT_DIR="$state/git" GIT_INDEX_FILE="$state/$1.index" GIT_WORK_TREE="${!1}" \
        git -C "${!1}" -c "core.excludesFile=$excluded" "${@:2}"
}

# Prints the tree object of the checkout's present files.
read_checkout() {
    git_in checkout add --all
    if [[ -e $checkout/.git ]]; then
        # A tracked file counts even if it matches a pattern of ignored files.
        git -C "$checkout" ls-files -z --cached --ignored --exclude-standard |
            git_in checkout update-index -z --add --remove --stdin
    fi
    git_in checkout write-tree
}

# Sets `status` if a file has changed on both sides.
copy_back() {
    local before path
    before=$(git_in mirror write-tree)
    git_in mirror add --ignore-removal .
    git_in mirror diff -z --cached --name-only --no-renames "$before" >"$state/changed"
    [[ -s $state/changed ]] || return 0
    read_checkout >/dev/null
    while IFS= read -r -d '' path; do
        if git_in checkout --literal-pathspecs diff --cached --quiet "$before" -- "$path"; then
            (cd "$mirror" && cp --parents --no-dereference --remove-destination -- "$path" "$checkout")
        elif ! cmp --quiet -- "$mirror/$path" "$checkout/$path"; then
            install -D -m 644 -- "$mirror/$path" "$state/conflicts/$path"
            echo "mirror: $path has changed in the checkout too; the command's version is $state/conflicts/$path" >&2
            status=1
        fi
    done <"$state/changed"
}

take_over() {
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
        echo "mirror: waiting for a command in $(<"$state/owner")" >&2
        # That command needs the other lock to finish.
        flock --unlock 9
        flock 8
        flock --unlock 8
        flock 9
    fi
done
rm -f "$state"/*.index.lock
tree=$(read_checkout)
if flock --nonblock 8; then
    # Any difference is left over from an interrupted command, and is overwritten.
    git_in mirror add --all
    git_in mirror read-tree --reset -u "$tree"
    git_in mirror prune
else
    # Another command of this checkout is running. The files that it has changed are kept.
    git_in mirror update-index -q --refresh
    git_in mirror read-tree -m -u "$(git_in mirror write-tree)" "$tree" ||
        { echo "mirror: a running command has changed this file too; try again when it has finished" >&2 && exit 1; }
fi
flock --shared 8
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
copy_back
exit "$status"
