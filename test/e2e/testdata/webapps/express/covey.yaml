runtime: http
command: node server.js
domains: [express.example.com]
