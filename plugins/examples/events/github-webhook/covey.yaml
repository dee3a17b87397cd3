name: github-webhook
runtime: nodejs
env: {GITHUB_SECRET: change-me}
permissions:
  - queue/builds: send
triggers:
  github: {route: POST /github, webhook: github, webhookSecret: GITHUB_SECRET, format: lambda}
sources:
  queue/builds: {}
