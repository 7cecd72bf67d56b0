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
  - src: packaging/chronosdb-backup.service
    dst: /usr/lib/systemd/system/chronosdb-backup.service
    file_info: {mode: 0644}
  - src: packaging/chronosdb-backup.timer
    dst: /usr/lib/systemd/system/chronosdb-backup.timer
    file_info: {mode: 0644}
  - src: packaging/chronosdb-standby.service
    dst: /usr/lib/systemd/system/chronosdb-standby.service
    file_info: {mode: 0644}
  - src: packaging/backup.env
    dst: /etc/chronosdb/backup.env
    type: config|noreplace
    file_info: {mode: 0600}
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
    recommends: [ca-certificates] # for backups to S3
  rpm:
    depends: [shadow-utils]
