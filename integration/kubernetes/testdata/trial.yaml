image: chronosdb:test
replicas: 1
security: {enabled: false}
antiAffinity: preferred
rack: none
serviceMonitor: {enabled: true}
backup: {enabled: true, location: /backups/second}
restore: {location: /backups/first, backup: "1"}
backupStorage: {claimName: backups}
remoteStorage: {location: /remote/trial, claimName: records}
