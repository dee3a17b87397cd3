using Workerd = import "/workerd/workerd.capnp";

const config :Workerd.Config = (
  services = [(name = "app", worker = (
    modules = [(name = "index.mjs", esModule = embed "index.mjs")],
    compatibilityDate = "2025-10-01",
  ))],
  sockets = [(name = "http", http = (), service = "app")],
);
