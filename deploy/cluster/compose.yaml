# Three nodes behind nginx at ws://localhost:8080; see docs/scaling.md.
#
#   POSTGRES_PASSWORD=$(openssl rand -hex 16) && echo "POSTGRES_PASSWORD=$POSTGRES_PASSWORD" > deploy/cluster/.env
#   docker compose -f deploy/cluster/compose.yaml up --build
name: sotto

x-sotto: &sotto
  build:
    context: ../..
    dockerfile: deploy/Dockerfile
  volumes:
    - identity:/var/lib/sotto

x-node: &node
  <<: *sotto
  command: ["--listen", "ws://0.0.0.0:8080", "--identity", "/var/lib/sotto/identity", "--trusted-proxy", "172.28.8.2/32"]
  environment:
    SOTTO_CLUSTER: postgres://sotto:${POSTGRES_PASSWORD:?set it in .env}@postgres/sotto
    SOTTO_CLUSTER_NATS: nats://nats:4222 # optional
    # Stored files need a bucket: add SOTTO_FILES, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  restart: unless-stopped
  stop_grace_period: 35s
  depends_on:
    identity: { condition: service_completed_successfully }
    postgres: { condition: service_healthy }
    nats: { condition: service_started }

services:
  node1: { <<: *node, hostname: node1 }
  node2: { <<: *node, hostname: node2 }
  node3: { <<: *node, hostname: node3 }

  identity: # creates the relay's identity on the first start
    <<: *sotto
    entrypoint: ["/sotto", "id", "--identity", "/var/lib/sotto/identity"]

  nginx:
    image: nginx:stable
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    networks:
      default: { ipv4_address: 172.28.8.2 }
    restart: unless-stopped
    depends_on: [node1, node2, node3]

  postgres:
    image: postgres:17
    environment:
      POSTGRES_USER: sotto
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set it in .env}
    volumes: ["database:/var/lib/postgresql/data"]
    healthcheck:
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "sotto"]
      interval: 1s
      retries: 60
    restart: unless-stopped

  nats:
    image: nats:2
    restart: unless-stopped

networks:
  default:
    ipam:
      config:
        - { subnet: 172.28.8.0/24, ip_range: 172.28.8.128/25 }

volumes:
  identity:
  database:
