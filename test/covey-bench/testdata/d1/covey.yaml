domains: [app.example.com]
