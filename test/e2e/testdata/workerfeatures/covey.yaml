minInstances: 3
waive: [ratelimit:LIMIT]
