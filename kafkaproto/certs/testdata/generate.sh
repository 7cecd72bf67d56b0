#!/bin/bash
# Writes the files of this directory with OpenSSL 3 and keytool. Their keys protect nothing.
set -euo pipefail
cd "$(dirname "$0")"
out=$PWD work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"
pass='pass:geheim ä1' days=36500
new() { openssl req -config /dev/null -x509 -nodes -days $days -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" "${@:2}"; }
ec=(-newkey ec -pkeyopt ec_paramgen_curve:P-256)
leaf=(-CA ca.crt -CAkey ca.key -addext subjectAltName=IP:127.0.0.1)
new ca "${ec[@]}" -addext basicConstraints=critical,CA:TRUE -set_serial 1
new ec "${ec[@]}" "${leaf[@]}" -set_serial 1
new rsa -newkey rsa:2048 "${leaf[@]}" -set_serial 2
cp ca.crt ec.crt rsa.crt "$out"

store() { openssl pkcs12 -export -out "$out/$1.p12" "${@:2}"; }
store openssl -in ec.crt -inkey ec.key -certfile ca.crt -passout "$pass"
store openssl-legacy -legacy -in rsa.crt -inkey rsa.key -certfile ca.crt -passout "$pass"
store openssl-empty -in ec.crt -inkey ec.key -passout pass:
store openssl-nokeys -nokeys -in ca.crt -passout "$pass"
store openssl-nomac -nomac -in ec.crt -inkey ec.key -passout "$pass"
store openssl-sha384 -macalg sha384 -in ec.crt -inkey ec.key -passout "$pass"
openssl pkcs8 -topk8 -in ec.key -v2 aes256 -v2prf hmacWithSHA512 -passout "$pass" -out "$out/pkcs8-sha512.key"
openssl pkey -in ec.key -aes256 -passout "$pass" -out "$out/pkcs8.key"
openssl pkcs8 -topk8 -in ec.key -scrypt -passout "$pass" -out "$out/pkcs8-scrypt.key"
openssl pkcs8 -topk8 -in rsa.key -v1 PBE-SHA1-3DES -passout "$pass" -out "$out/pkcs8-3des.key"
openssl pkcs8 -topk8 -in ec.key -v2 camellia128 -passout "$pass" -out "$out/pkcs8-camellia.key"
openssl rsa -in rsa.key -traditional -des3 -passout "$pass" -out "$out/legacy-rsa.key"
openssl ec -in ec.key -aes128 -passout "$pass" -out "$out/legacy-ec.key"

openssl pkcs12 -export -in rsa.crt -inkey rsa.key -certfile ca.crt -passout pass:changeit -out source.p12
convert=(-importkeystore -srckeystore source.p12 -srcstorepass changeit -deststorepass changeit)
trust=(-importcert -noprompt -file ca.crt -alias ca -storepass changeit)
keytool "${convert[@]}" -destkeystore keytool.p12
keytool "${trust[@]}" -keystore keytool.p12
keytool "${convert[@]}" -destkeystore keytool-legacy.p12 -J-Dkeystore.pkcs12.legacy
keytool "${trust[@]}" -keystore keytool-trust.p12
keytool "${trust[@]}" -keystore keytool-trust-legacy.p12 -J-Dkeystore.pkcs12.legacy
keytool "${trust[@]}" -keystore keytool.jks -storetype JKS
cp keytool* "$out"

printf '[ca]\ndefault_ca=d\n[d]\ndatabase=index\ndefault_md=sha256\n' >ca.cnf
touch index
openssl ca -config ca.cnf -cert rsa.crt -keyfile rsa.key -gencrl -crldays $days \
	-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max -out "$out/pss.crl"
ca() { openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key "$@"; }
ca -revoke ec.crt
ca -gencrl -crldays $days -out "$out/version1.crl"
echo crlnumber=number >>ca.cnf
echo 01 >number
ca -gencrl -crldays $days | openssl crl -outform DER -out "$out/version2.der"
