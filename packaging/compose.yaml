# Three brokers on one machine, for development. They have no security, so their ports are published
# only on loopback. Start them with: docker compose -f packaging/compose.yaml up --build --wait
#
# Programs on the host bootstrap at 127.0.0.1:9192,127.0.0.1:9292,127.0.0.1:9392, and containers in
# this project's network at broker1:9092,broker2:9092,broker3:9092.
name: chronosdb

x-broker: &broker
  build: ..
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  healthcheck:
    test: [CMD, /chronos, healthcheck]
    interval: 10s
    timeout: 15s
    start_period: 60s

x-environment: &environment
  CHRONOS_BOOTSTRAP: 127.0.0.1:9092 # for the commands that run in a container
  CHRONOS_PEER_ADDR: 0.0.0.0:9093
  CHRONOS_PEERS: 1@broker1:9093,2@broker2:9093,3@broker3:9093
  CHRONOS_PEER_ALLOW_PLAINTEXT: "true"
  CHRONOS_LISTENERS: host=plaintext://0.0.0.0:9094
  CHRONOS_INSECURE: "true"
  CHRONOS_HTTP_ALLOW_REMOTE_WRITES: "true" # The host is another machine to a container.

# A broker tells commands the port of its HTTP API, so that port is the same inside and outside.
services:
  broker1:
    <<: *broker
    environment:
      <<: *environment
      CHRONOS_NODE_ID: "1"
      CHRONOS_ADVERTISED_ADDR: broker1:9092
      CHRONOS_ADVERTISED_LISTENERS: host=127.0.0.1:9192
      CHRONOS_HTTP_ADDR: 0.0.0.0:8180
    ports: ["127.0.0.1:9192:9094", "127.0.0.1:8180:8180"]
    volumes: ["broker1:/data"]

  broker2:
    <<: *broker
    environment:
      <<: *environment
      CHRONOS_NODE_ID: "2"
      CHRONOS_ADVERTISED_ADDR: broker2:9092
      CHRONOS_ADVERTISED_LISTENERS: host=127.0.0.1:9292
      CHRONOS_HTTP_ADDR: 0.0.0.0:8280
    ports: ["127.0.0.1:9292:9094", "127.0.0.1:8280:8280"]
    volumes: ["broker2:/data"]

  broker3:
    <<: *broker
    environment:
      <<: *environment
      CHRONOS_NODE_ID: "3"
      CHRONOS_ADVERTISED_ADDR: broker3:9092
      CHRONOS_ADVERTISED_LISTENERS: host=127.0.0.1:9392
      CHRONOS_HTTP_ADDR: 0.0.0.0:8380
    ports: ["127.0.0.1:9392:9094", "127.0.0.1:8380:8380"]
    volumes: ["broker3:/data"]

volumes:
  broker1:
  broker2:
  broker3:
