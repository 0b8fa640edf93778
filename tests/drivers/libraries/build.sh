#!/usr/bin/env bash
# Builds a library from a copy of its sources in an empty directory, and installs it as a user would.
#
#   build.sh wheel DIRECTORY   DIRECTORY/venv, from a wheel that was built from a source distribution
#   build.sh git DIRECTORY     DIRECTORY/venv, from a git URL
#   build.sh jar DIRECTORY     DIRECTORY/jars, with the dependencies and the compiled Program.java
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$2"
mkdir source
tar -C "$here/../../.." --exclude={target,build,dist,'*.egg-info','*.desc'} -c clients proto | tar -C source -x

# Nothing may need a compiler, so this is the newest Python for which the driver has wheels.
python=python$(<"$here/../../../.python-version")
pip() { venv/bin/pip install --quiet --disable-pip-version-check --only-binary=:all: "$@"; }
# The versions are pinned, so a new failure is Quorate's.
pinned=(cassandra-driver==3.30.1 pytest==9.2.0)

case $1 in
    wheel)
        "$python" -m venv venv
        pip build
        venv/bin/python -m build --outdir dist source/clients/python >&2
        pip dist/*.whl "${pinned[@]}"
        ;;
    git)
        git -C source init --quiet
        git -C source add .
        git -C source -c user.name=test -c user.email=test@example.invalid commit --quiet --message=test
        "$python" -m venv venv
        pip "git+file://$PWD/source#subdirectory=clients/python" "${pinned[@]}"
        ;;
    jar)
        mvn -q -B -f source/clients/java -DskipTests -DoutputDirectory="$PWD/jars" package \
            org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DincludeScope=runtime >&2
        cp source/clients/java/target/quorate-cql-*.jar jars
        javac -proc:none -Xlint:all,-classfile -Werror -cp 'jars/*' -d jars "$here/Program.java"
        ;;
    *)
        echo "usage: build.sh wheel|git|jar DIRECTORY" >&2
        exit 2
        ;;
esac
