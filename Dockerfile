# The image has one static binary, with embedded time zones, and the public CAs.
# docs/start/install.md has the commands.
FROM golang:1.26 AS build
WORKDIR /source
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -ldflags='-s -w' -o /out/chronos ./cmd/chronos && mkdir /out/empty

# packaging/image also reads this stage, to build the image of a release.
FROM scratch
COPY --from=build /out/chronos /chronos
# Backups verify the certificate of S3 with these CAs.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build --chown=65532:65532 /out/empty /data
# serve --dev keeps its data here.
COPY --from=build --chown=65532:65532 /out/empty /tmp
USER 65532:65532
ENV CHRONOS_DATA_DIR=/data CHRONOS_KAFKA_ADDR=0.0.0.0:9092 CHRONOS_HTTP_ADDR=0.0.0.0:8080
VOLUME /data
EXPOSE 9092 8080
ENTRYPOINT ["/chronos"]
CMD ["serve"]
