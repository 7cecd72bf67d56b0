# What the service is started with. Any flag of `chronos serve --help` can stand here, without its
# dashes; `systemctl restart chronosdb` makes a change count.
data-dir: /var/lib/chronosdb

# These settings let other machines in without authentication, so use them only on a network that
# you trust. `chronos secure` writes a configuration with TLS, passwords and ACLs.
# kafka-addr: 0.0.0.0:9092
# advertised-addr: this-machine.example:9092
# http-addr: 127.0.0.1:8080

# This port serves Prometheus and KEDA. It shows health, metrics and lag, and no records.
# metrics-addr: 0.0.0.0:9404
