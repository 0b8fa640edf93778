#!/usr/bin/env bash
# Creates the files for the secret quorate-tls in FOLDER/secret. The certificate is valid for one year.
#
#   certificate.sh FOLDER [NAMESPACE [NAME]]
#
# NAME is that of the StatefulSet, by default quorate.
#
# The first run also creates a CA, whose key is FOLDER/authority.key. Later runs use that CA to renew the certificate
# for the same namespace and name.
set -euo pipefail
if [[ ${1:--} == -* ]]; then
    echo "usage: certificate.sh FOLDER [NAMESPACE [NAME]]" >&2
    exit 2
fi
folder=$1
umask 077
mkdir -p "$folder/secret"
cd "$folder"
if [[ ! -e authority.key || $(openssl x509 -in secret/tls.crt -noout -subject 2>/dev/null) != *"Quorate node" ]]; then
    # This is a first run, possibly with a CA that the user has provided.
    outputs=(namespace secret/tls.key secret/tls.crt)
    [[ -e authority.key ]] || outputs+=(secret/ca.crt)
    for file in "${outputs[@]}"; do
        if [[ -e $file || -L $file ]]; then
            echo "certificate.sh: $folder/$file would be overwritten; use an empty folder" >&2
            exit 1
        fi
    done
fi
read -r namespace name < <(cat namespace 2>/dev/null || echo quorate) || true
namespace=${2:-$namespace}
name=${3:-${name:-quorate}}

new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
if [[ ! -e authority.key ]]; then
    "${new[@]}" -days 3650 -subj "/CN=Quorate authority" -keyout authority.key -out secret/ca.crt \
        -addext keyUsage=critical,keyCertSign,cRLSign
fi
"${new[@]}" -days 365 -subj "/CN=Quorate node" -keyout secret/tls.key -out secret/tls.crt \
    -CA secret/ca.crt -CAkey authority.key \
    -addext basicConstraints=critical,CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \
    -addext "subjectAltName=DNS:*.$name.$namespace.svc,DNS:$name-client.$namespace.svc,DNS:$name-client"
echo "$namespace $name" >namespace
