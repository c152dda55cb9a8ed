# A page made of an environment variable, a secret and a config, and a second service that only lives.
#   tscluster stack deploy -c stacks/hello.yml hello && curl http://localhost:8081/
version: "3.8"

services:
  web:
    image: nginx
    command:
      - sh
      - -c
      - |
        mkdir -p /tmp/html
        {
          echo "<h1>$$GREETING</h1>"
          echo "<p>secret: $$(cat /run/secrets/hello_secret)</p>"
          cat /hello_page
        } > /tmp/html/index.html
        exec nginx -g 'daemon off;' -c /etc/hello/nginx.conf
    environment:
      GREETING: ${GREETING:-Hello from tscluster}
    secrets:
      - hello_secret
    configs:
      - source: hello_page
        target: /hello_page
      - source: hello_nginx
        target: /etc/hello/nginx.conf
        mode: 0444
    ports:
      - target: 80
        published: ${HELLO_PORT:-8081}
        protocol: tcp
        mode: host
    deploy:
      replicas: 1
      placement:
        constraints:
          - node.role == manager
      restart_policy:
        condition: on-failure
        delay: 1s
        max_attempts: 5

  ticker:
    image: busybox
    command: ["sh", "-c", "trap exit TERM; while :; do echo tick; sleep 5 & wait; done"]
    environment:
      - PACE=5
    deploy:
      replicas: 2
      restart_policy:
        condition: any
        delay: 2s

secrets:
  hello_secret:
    file: ./hello-secret.txt

configs:
  hello_page:
    file: ./hello-page.html
  hello_nginx:
    file: ./hello-nginx.conf
