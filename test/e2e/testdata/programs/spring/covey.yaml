domains: [spring.example.com]
memory: 512MiB
