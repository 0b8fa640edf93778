# Three zones, each a rack with one replica of every row. Add nodes three at a time.
zones:
  spread: true
  rack: ""

resources:
  requests: {cpu: "2", memory: 4Gi}
  limits: {memory: 4Gi}

storage:
  size: 100Gi
