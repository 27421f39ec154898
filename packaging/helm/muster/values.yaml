image:
  # Build the image with packaging/Containerfile, and push it to your registry.
  repository: muster
  # Default: appVersion of the chart. Put a tag like "1.10" or "0123" in quotes, or YAML drops its zeros.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

datacenter: dc1
# The setting cluster_label: agents with different labels ignore each other. Give each new cluster its own. Federated
# datacenters and agents outside Kubernetes need the same. A later change splits gossip until all agents have it.
clusterLabel: ""

# The Service through which programs reach the servers.
service:
  # ClusterIP, NodePort or LoadBalancer. Turn on "acl" before you let other networks in. Without it, the last two
  # refuse the public addresses that extraConfig.trusted_networks does not name.
  type: ClusterIP
  # The default controller for load balancers on AWS needs "None" here, and separateDns. Without the affinity,
  # programs must not register through Consul's API at this Service.
  sessionAffinity: ClientIP
  # Moves DNS to the Service NAME-dns inside the cluster, so that this one has only TCP.
  separateDns: false
  loadBalancerSourceRanges: []
  annotations: {}
  labels: {}

# The Service that gives the servers their DNS names.
headlessService:
  annotations: {}
  labels: {}

# These replace the whole default for all pods and containers: the user and group 10001, the runtime's seccomp profile,
# no capabilities, and a read-only root. With podSecurityContext: {runAsNonRoot: true}, OpenShift chooses the ids.
podSecurityContext: {}
securityContext: {}

ui:
  # Serves the web UI at /ui/ on the port of the HTTP API.
  enabled: false

# Ports for the clients of other systems, on the service of the servers and on the machines of "client".
# Nacos also gets its port + 1000 for gRPC, and Polaris its port + 2. With tls.enabled, they need TLS.
adapters: {}
#  nacos: 8848
#  eureka: 8761
#  polaris: 8091
#  apollo: 8080
#  spring_config: 8888
#  etcd: 2379
#  zookeeper: 2181
#  xds: 8502

server:
  # Number of servers: three or five. A majority of them must run. With 0, the release has only the sync.
  replicas: 3
  # Whether servers leave the cluster when their number is lowered. They get a Role to read that number. With false,
  # the servers need no Role, and the chart refuses to lower the number.
  leaveWhenRemoved: true
  storage:
    size: 10Gi
    # Default: the default class of the cluster.
    className: ""
  # Enough for 100,000 instances, or for 25,000 applications of Nacos that are connected to the servers.
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 2Gi}
  # "required": two servers never run on the same machine. "preferred": two servers run on the same
  # machine only if no other machine is free.
  antiAffinity: required
  # Secret with configuration files that only the servers get, such as acl { tokens { initial_management = "…" } }.
  configSecretName: ""
  # Secret with the file of "muster appconfig key create" under the key "master.keys". Secret files
  # need it. Keep a copy apart from your backups.
  masterKeySecretName: ""
  nodeSelector: {}
  tolerations: []
  # A podAntiAffinity in here replaces that of "antiAffinity".
  affinity: {}
  # A constraint without a labelSelector counts the servers of this release. This spreads them over zones:
  # [{topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}]
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

# Runs an agent on every machine. Pods reach the agent at the machine's address: status.hostIP, port
# 8500.
client:
  enabled: false
  # Directory of the machine in which each release keeps the registrations, so that they outlast an
  # update. With "", they end with the pod, which then needs no hostPath and no container as root.
  dataHostPath: /var/lib/muster-clients
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

# Copies services between Kubernetes and Muster. It runs if "import" or "export" has a pattern.
sync:
  # Services of Kubernetes that Muster gets, such as ["*"].
  import: []
  # Services of Muster that the namespace of this release gets, such as ["db*"].
  export: []
  # Namespaces to import, or ["*"] for all. Default: that of this release.
  namespaces: []
  # Whether Services with equal names in different namespaces become one service.
  mergeNamespaces: false
  # Import the addresses of load balancers and node ports instead of those of the pods.
  externalAddresses: false
  # Addresses of a Muster that runs elsewhere, separated by commas. Default: the servers of this release.
  httpAddr: ""
  # Name of the sync. It is needed with httpAddr, and must differ between Kubernetes clusters.
  name: ""
  # Secret with Muster's token under the key "token".
  tokenSecretName: ""
  # Secret with ca.crt, for an httpAddr with HTTPS.
  caSecretName: ""
  # Name in the certificate of httpAddr, if that is another than its host: server.<datacenter>.consul.
  tlsServerName: ""
  # One pod works, and the others wait to take over.
  replicas: 2
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

acl:
  enabled: false
  # Whether requests are allowed for which no rule exists: allow or deny.
  defaultPolicy: deny

tls:
  # HTTPS on port 8501 instead of HTTP on port 8500, and TLS between the agents.
  enabled: false
  # Secret with ca.crt, tls.crt and tls.key. The certificate needs the name server.<datacenter>.consul.
  # Agents use a renewed one without a restart.
  secretName: ""
  # Secret with the same files for the agents of "client". Their certificate must not contain the
  # name of the servers.
  clientSecretName: ""

# Secret with more configuration files (.hcl or .json) for all agents, such as the gossip key and
# their token. Settings such as encrypt_file find its other files in /etc/muster-secret. Without the key,
# any pod can join.
configSecretName: ""

# More settings for all agents, as in a configuration file. Pods have them in an annotation, so put tokens and
# keys into the secret above.
extraConfig: {}
