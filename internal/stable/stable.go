// Package stable declares the core of the commands and of the HTTP API, which stays compatible
// between releases. The help, the reference and openapi.yaml mark the rest as experimental, and
// test/compat records the core's shape. See docs/reference/compatibility.md.
package stable

// Commands lists the stable commands, without "covey". A later release cannot remove one.
func Commands() []string {
	return []string{
		"new", "deploy", "rollback", "invoke", "map", "logs", "describe", "top", "console", "item list",
		"function list", "function show", "function delete",
		"secret set", "secret list", "secret delete",
		"login", "token create", "token list", "token delete",
		"start", "dev", "status", "version",
		"trigger create", "trigger list", "trigger delete", "queue create", "queue list", "queue delete", "queue send", "dlq redrive",
		"node list", "node drain", "node resume", "node delete",
		"backup create", "backup verify", "backup restore",
	}
}

// Operations lists the stable operations by method and path, as openapi.yaml spells them.
// It includes those that the stable commands need for their main purpose.
func Operations() []string {
	const (
		app      = " /v1/apps/{app}"
		function = app + "/functions/{name}"
		source   = app + "/sources/{kind}/{source}"
	)
	all := []string{
		"POST /v1/functions/{name}/invocations", "POST" + function + "/invocations",
		"POST /2015-03-31/functions/{name}/invocations",
		"GET" + app + "/invocations/{id}", "GET" + app + "/invocations/{id}/result",
		"POST" + function + "/submissions", "POST" + app + "/invocations/lookup", "POST" + app + "/invocations/release",
		"GET /v1/top", "POST /v1/console/links", "GET" + app + "/tables/{table}/items",
		"GET" + app + "/logs", "GET" + function + "/logs",

		"GET /v1/platforms", "GET /v1/runtimes", "POST /v1/code", "POST" + app + "/missing-code",
		"POST" + app + "/plan", "POST" + app + "/releases", "POST" + app + "/rollback",
		"GET" + app + "/releases", "GET" + app + "/releases/{release}",
		"GET /v1/apps", "GET /v1/functions", "GET" + app + "/functions",
		"GET" + function, "PUT" + function, "DELETE" + function,
		"GET" + function + "/versions", "GET" + function + "/versions/{version}", "POST" + function + "/rollback",
		"GET" + app + "/secrets", "PUT" + app + "/secrets/{secret}", "DELETE" + app + "/secrets/{secret}",

		"GET" + app + "/triggers",
		"GET" + app + "/triggers/{trigger}", "PUT" + app + "/triggers/{trigger}", "DELETE" + app + "/triggers/{trigger}",
		"GET" + app + "/sources", "GET" + source, "PUT" + source, "DELETE" + source,
		"POST" + source + "/events", "POST" + source + "/events/batch", "POST" + app + "/backlog/{waiting}/{queue}/redrive",

		"GET /v1/tokens", "POST /v1/tokens", "DELETE /v1/tokens/{token}", "POST /v1/join-tokens",
		"GET /v1/status", "GET /v1/nodes", "POST /v1/nodes/{node}/drain", "DELETE /v1/nodes/{node}",
		"GET /v1/backup", "PUT /v1/backup/saved", "GET /v1/ca", "GET /v1/endpoints", "GET /livez", "GET /readyz",
	}
	// The routes that covey.yaml declares are served here.
	for _, method := range []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"} {
		all = append(all, method+" /app/{app}/{path}")
	}
	return all
}
