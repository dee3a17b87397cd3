domains: [next.example.com]
memory: 1GiB
