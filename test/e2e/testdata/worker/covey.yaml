workers: [auth/wrangler.toml]
secrets: [ORDERS_CA]
minInstances: 3
network: [127.0.0.1]
