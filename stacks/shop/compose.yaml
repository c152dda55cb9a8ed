# An own image behind HTTPS, with no registry. In this folder: tscluster stack deploy --build shop
services:
  web:
    build: .
    x-routes:
      - { host: shop.internal, port: 80, tls: internal }
