image: chronosdb:test
replicas: 1
security: {enabled: false}
antiAffinity: preferred
rack: none
serviceMonitor: {enabled: true}
