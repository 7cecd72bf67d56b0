# One server beside an application, for development. Build the image chronosdb, and copy these services.
#
# Containers reach the server at chronos:9092, and programs on the host at 127.0.0.1:9092. Each kind
# needs its own listener, because a Kafka client reconnects to the address that the server advertises.
services:
  chronos:
    image: chronosdb
    environment:
      CHRONOS_ADVERTISED_ADDR: chronos:9092
      CHRONOS_LISTENERS: host=plaintext://0.0.0.0:9094
      CHRONOS_ADVERTISED_LISTENERS: host=127.0.0.1:9092
      CHRONOS_INSECURE: "true"
      CHRONOS_HTTP_ALLOW_REMOTE_WRITES: "true"
    ports: ["127.0.0.1:9092:9094", "127.0.0.1:8080:8080"]
    volumes: ["chronos:/data"]

  worker:
    image: your-application # with COPY --from=chronosdb /chronos /bin/chronos
    command: chronos queue work mails --bootstrap chronos:9092 -- ./send-mail
    stop_grace_period: 5m # longer than a job
    depends_on: {chronos: {condition: service_healthy}}

volumes:
  chronos:
