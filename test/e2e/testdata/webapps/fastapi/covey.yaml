runtime: http
command: uvicorn main:app --port $PORT
domains: [fastapi.example.com]
