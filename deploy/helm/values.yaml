# These defaults run three small nodes on any cluster, even on one machine. For production, add
# production.yaml. See docs/operate/kubernetes.md.

# The name of the StatefulSet, written NAME below, begins the name of every object. It is the release name,
# or RELEASE-quorate (RELEASE-ALIAS) for a dependency of another chart. It cannot change after the installation.
nameOverride: "" # makes it RELEASE-nameOverride
fullnameOverride: "" # replaces it

commonLabels: {} # for all objects and pods, but not for selectors and volume claims

image:
  repository: quorate
  tag: "" # the chart's appVersion if empty
  digest: "" # sha256:..., which replaces the tag
  pullPolicy: ""
  pullSecrets: [] # names of secrets

# The number of nodes. An upgrade that lowers it decommissions the nodes first.
replicas: 3

# Refuses every other way of lowering the replica count, and pauses a rolling update while a pod is not
# ready. This creates ValidatingAdmissionPolicies and their bindings, which needs cluster-wide permissions.
scaleGuard: true

# Neither can change once the nodes have started.
clusterName: quorate
datacenter: dc1

# Internode addresses of nodes in another datacenter. If any are given, this release joins their cluster
# and never creates one.
join: []

# A node advertises POD.NAME.NAMESPACE followed by this suffix. To be reached from another Kubernetes
# cluster, add the cluster's domain, as in svc.east.example. It cannot change after the installation.
dnsSuffix: svc

zones:
  # Spreads the pods evenly over three zones, and leaves them pending if there are fewer.
  spread: false
  # The rack of every node. If empty, each node takes its zone, which needs Kubernetes 1.35. It cannot
  # change once the nodes have started.
  rack: rack1
  # Declares that an older API server has the feature gate PodTopologyLabelsAdmission.
  topologyLabels: false

# A node sizes its caches from the memory limit. A CPU limit would stall it for up to 100 ms at a time.
resources:
  requests: {cpu: 100m, memory: 512Mi}
  limits: {memory: 512Mi}

storage:
  size: 2Gi
  className: "" # the default class if empty

# Any other node setting, such as {monitor_role: monitors}. See docs/reference/settings.md.
settings: {}

# `helm template` and Argo CD cannot see existing secrets, so the chart generates none for them. If true, each
# rendering has a new CA and password: apply only one, to a new cluster.
generateSecretsOffline: false

# The secret NAME-superuser has the keys username and password. They create the first role, and the
# commands in a pod log in with them.
superuser:
  generate: true # creates the secret with a random password, unless it exists
  name: admin
  secretName: ""

# The secret NAME-tls has the keys tls.crt, tls.key and ca.crt.
tls:
  # helm: the chart issues a certificate, from the CA in the secret NAME-authority if that exists.
  # cert-manager: cert-manager issues and renews it.
  # secret: you create the secret.
  source: helm
  secretName: ""
  extraNames: [] # further DNS names for the certificate
  issuerRef: {} # for cert-manager; a new CA for this release if empty
  # The oldest protocol: TLSv1.2 or TLSv1.3.
  clientVersionMin: TLSv1.2
  internodeVersionMin: TLSv1.2
  # A secret with certificate revocation lists in PEM format. The nodes reload it when it changes.
  revocation:
    secretName: ""
    clientKey: "" # the key with the lists for client certificates; needs logins.certificates
    internodeKey: "" # the key with the lists for node certificates

# See docs/operate/security.md#audit-log.
audit:
  # stdout: the container's log, where the node's own messages are on standard error.
  # file: audit.jsonl on the data volume.
  # syslog: the socket syslogSocket in the volume syslogVolume.
  destination: "" # no audit log if empty
  tables: []
  roles: []
  onFull: refuse # or drop
  # A volume source for the socket's directory, such as {hostPath: {path: /run/quorate-syslog}}. A mounted
  # socket would be lost when the daemon restarts.
  syslogVolume: {}
  syslogSocket: log

# Logins without a password. See docs/operate/logins.md. Nodes reload the CA and the keys when they change.
logins:
  certificates:
    # A secret whose key ca.crt has the CA of the clients' certificates. It must not be the nodes' CA, whose
    # certificates can join the cluster.
    authoritySecretName: ""
    # Refuses clients and browsers without a certificate. Otherwise, they can use passwords. Set it in a
    # later upgrade than the CA, once all clients present one.
    required: false
    # A secret with the keys tls.crt and tls.key, from that CA, for the commands in a pod and the job that
    # decommissions nodes. Map no identity to it: they log in with the superuser's password.
    toolsSecretName: ""
  tokens:
    keysConfigMapName: "" # a ConfigMap whose key keys.json has the provider's public keys (JWKS)
    issuer: ""
    audience: ""
    claim: sub

# The files of the secret NAME-backup, such as keys and credentials, appear in /etc/quorate/backup.
backup:
  # As in docs/reference/backups.md. If empty, the key "repositories" of the secret is used.
  repositories: {}
  secretName: ""
  claimName: "" # a ReadWriteMany volume claim to mount at /var/backups/quorate

# Encryption at rest, for new volumes. See docs/operate/encryption.md.
encryption:
  keys: [] # entries of the secret NAME-encryption, which you create; any one of them opens a volume
  secretName: ""

console:
  enabled: true
  # The Service NAME-console, which keeps each client on one node. It also leads to the metrics.
  service:
    enabled: false
    type: ClusterIP
    annotations: {}
  # Creates that Service too. Use the annotations to make your controller connect with HTTPS and keep
  # each browser on one pod.
  ingress:
    enabled: false
    className: ""
    host: ""
    tlsSecretName: ""
    annotations: {}

# The Service NAME-external, for the shell, quorate admin and gRPC clients outside Kubernetes.
external:
  enabled: false
  type: LoadBalancer
  annotations: {}
  sourceRanges: []

monitoring:
  serviceMonitor: false # needs the Prometheus Operator
  alerts: false # a PrometheusRule; enable it in one release for each Prometheus
  repositoryUrl: "" # the URL of your copy of Quorate's repository, which makes each alert's runbook_url a link
  dashboard: false # a ConfigMap for Grafana's sidecar; enable it in one release for each Grafana
  labels: {} # for the ServiceMonitor and the PrometheusRule, if your Prometheus selects by label
  cluster: "" # the label "cluster" of the metrics; NAMESPACE/NAME if empty
  loginSecretName: "" # a secret with username and password, for the setting metrics_login

# Each list holds NetworkPolicy peers. An empty list admits no one besides the release's own pods.
networkPolicy:
  enabled: false
  clients: [{podSelector: {}}] # ports 9042 and 9160; by default, the pods of this namespace
  monitoring: [] # port 9180: metrics and the console
  nodes: [] # ports 7000 and 9160: the nodes of other datacenters

serviceAccountName: "" # an existing account, for example with an identity for the backup store
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
podLabels: {}
podAnnotations: {}

# Pods run as user and group 7000. Fields such as runAsUser, runAsGroup and fsGroup replace those of the chart.
# Choose the user before the installation, because a node's files are private.
podSecurityContext: {}
platformAssignsUser: false # omits the three IDs, as OpenShift's default policy requires

# Additions to the nodes' pods, in the syntax of Kubernetes.
extraEnv: [] # a node setting needs valueFrom here; plain values belong in settings
extraEnvFrom: [] # the chart cannot check these variables
extraVolumes: []
extraVolumeMounts: [] # of the node's container
initContainers: []
sidecars: [] # while one is not ready, drivers do not find its node, and a rolling update waits
