domains: [gradio.example.com]
affinity: cookie
memory: 1GiB
command: python3 app.py
