image: chronosdb:test
replicas: 4
updateStrategy: {type: OnDelete}
metricsPort: 9404
serviceMonitor: {enabled: true, userSecret: prometheus}
backup: {enabled: true, location: s3://example-backups/second}
restore: {location: s3://example-backups/first, name: site-b}
standby: {enabled: true, interval: 1m, maxLag: 2h}
