image: chronosdb:test
external: {type: NodePort, host: 192.0.2.1, firstNodePort: 31000}
rack: node
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
