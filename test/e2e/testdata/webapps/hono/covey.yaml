domains: [hono.example.com]
env:
  TOKEN: quail
