# Two services on a network: every host answers on port 8082, and the visitor finds the page by its name.
#   tscluster stack deploy -c stacks/pair.yml pair && curl http://localhost:8082/
#   tscluster service logs pair_visitor
version: "3.8"

services:
  page:
    image: nginx
    ports:
      - "8082:80"
    networks:
      front:
        aliases:
          - site
    deploy:
      replicas: 2
      update_config:
        order: start-first

  visitor:
    image: busybox
    command:
      - sh
      - -c
      - |
        trap exit TERM
        while :; do
          wget -q -T 2 -O - http://page/ | grep -o "<title>.*</title>" || echo "no answer from page"
          wget -q -T 2 -O - http://site/ > /dev/null || echo "no answer from site"
          sleep 1 & wait
        done
    networks:
      - front

networks:
  front:
    driver: overlay
