# A proxy of your own, for what routes leave out (docs/https.md): here sessions that stick by a cookie.
#   tscluster stack deploy -c stacks/traefik.yml front && curl -i -H 'Host: web.localhost' http://127.0.0.1/
# It takes port 80, so the cluster can have no routes. The socket gives Traefik full access to the cluster.
services:
  traefik:
    image: traefik:v3.7
    command:
      - --entrypoints.web.address=:80
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.refreshseconds=2
      - --global.checknewversion=false
    ports:
      - "80:80"
    volumes:
      - /run/tscluster/tscluster.sock:/var/run/docker.sock
    deploy:
      mode: global
      placement:
        constraints: [node.role == manager]

  web:
    image: nginx
    # Longer than Traefik needs to notice that a task is leaving.
    x-drain-delay: 5s
    deploy:
      replicas: 2
      labels:
        traefik.enable: "true"
        traefik.http.routers.web.rule: Host(`web.localhost`)
        traefik.http.routers.web.middlewares: small
        traefik.http.middlewares.small.compress: "true"
        traefik.http.services.web.loadbalancer.server.port: "80"
        traefik.http.services.web.loadbalancer.sticky.cookie.name: task
