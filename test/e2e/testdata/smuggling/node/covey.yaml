runtime: http
command: node server.js
triggers:
  open: {route: "/{path*}", auth: public}
  admin: {route: /admin}
