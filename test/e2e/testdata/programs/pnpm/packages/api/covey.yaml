domains: [pnpm.example.com]
