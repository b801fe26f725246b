# The record of passed stages, from which `ci/run release` resumes. ci/run reads this file.

passes=$logs/passes
not_manual=(':!docs' ':!*.md' ':!zensical.toml')

# hash_of PATHSPEC...: the names and contents of those files, committed or not.
hash_of() {
    git ls-files -z --cached --others --exclude-standard -- "$@" | LC_ALL=C sort -zu |
        { xargs -0 sha256sum 2> /dev/null || true; } | sha256sum | cut -c -64    # a file may be deleted
}

# A pass with fewer seeds, wheels or releases, or with wider gates, must not stand for a whole one.
settings() {
    "$python" -VV
    env | grep --extended-regexp '^(GOSSIP_\w+|PYTEST_ADDOPTS|CFLAGS|ABIS|PLATFORMS|PYTHONS)=' | sort
}

# Call this before the package is installed: a pass holds for the files as they are now.
note_hashes() {
    source_hash=$(hash_of "${not_manual[@]}")
    whole_hash=$(hash_of)
    mkdir -p "$passes"
}

# record_of STAGE: prints what a pass records. Fails if the stage's files changed during this run.
record_of() {
    local hash=$whole_hash paths=()
    if is_in "$1" "${without_manual[@]}"; then hash=$source_hash paths=("${not_manual[@]}"); fi
    [ "$hash" = "$(hash_of "${paths[@]}")" ] && echo "$hash" "$(settings)"
}

forget_pass() { rm -f "$passes/$1"; }

record_pass() { record_of "$1" > "$passes/$1" || forget_pass "$1"; }

has_passed() { [ -s "$passes/$1" ] && [ "$(< "$passes/$1")" = "$(record_of "$1")" ]; }
