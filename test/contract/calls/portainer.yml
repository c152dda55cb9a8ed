# Not recorded: the requests of Portainer's snapshot of an environment, derived from its source
# (pkg/snapshot/docker.go at 2af67ce6).
HEAD /_ping:
GET /v1.50/info:
  Swarm.ControlAvailable: true
  ServerVersion: .+
  NCPU: $NUMBER
  MemTotal: $NUMBER
GET /v1.50/services:
  length: 1
GET /v1.50/nodes:
  0.Description.Resources.NanoCPUs: $NUMBER
  0.Description.Resources.MemoryBytes: $NUMBER
GET /v1.50/containers/json?all=1:
  0.Id: "[0-9a-f]{64}"
  0.State: running
  0.Labels.team: shop
GET /v1.50/containers/$CONTAINER/json:
  State.Status: running
  Config.Env.0: A=1
GET /v1.50/images/json:
  length: 1
GET /v1.50/volumes:
  Volumes.length: 0
GET /v1.50/networks:
  0.Name: .+
GET /v1.50/version:
  Components.0.Name: .+
