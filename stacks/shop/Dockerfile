FROM docker.io/library/nginx
COPY index.html /usr/share/nginx/html/
