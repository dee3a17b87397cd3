runtime: http
command: gunicorn mysite.wsgi
domains: [django.example.com]
network: [db.internal:5432]
env:
  DJANGO_SETTINGS_MODULE: production
triggers:
  assets: {route: "GET /static/{path+}", auth: public, staticDir: staticfiles}
