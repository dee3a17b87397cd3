runtime: http
command: gunicorn --threads 4 --keep-alive 60 app:app
triggers:
  open: {route: "/{path*}", auth: public}
  admin: {route: /admin}
