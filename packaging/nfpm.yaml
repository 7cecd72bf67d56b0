# The .deb and the .rpm, as nfpm makes them; packaging/pack sets the variables.
name: chronosdb
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: database
priority: optional
maintainer: ChronosDB maintainers
description: |
  Log server for Kafka clients with scheduled records
  ChronosDB speaks the Kafka protocol and delivers records when they are due:
  set one header on a record, and every consumer sees it at that time.
license: Apache-2.0
umask: 0o022

contents:
  - src: ${BINARY}
    dst: /usr/bin/chronos
    expand: true
    file_info: {mode: 0755}
  - src: packaging/chronosdb.service
    dst: /usr/lib/systemd/system/chronosdb.service
    file_info: {mode: 0644}
  - src: packaging/chronosdb.yaml
    dst: /etc/chronosdb/chronosdb.yaml
    type: config|noreplace
    file_info: {mode: 0644}
  - src: ${MANUAL}
    dst: /usr/share/doc/chronosdb
    type: tree
    expand: true

scripts:
  postinstall: packaging/postinstall
  preremove: packaging/preremove
  postremove: packaging/postremove

overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [shadow-utils]
