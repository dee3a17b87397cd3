package workerd

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// This file writes the engine's configuration in the text format of Cap'n Proto. Its schema is workerd.capnp in
// the engine's npm package, and the header of each bundled module says what that needs.

//go:embed events.js
var eventsCode string

//go:embed d1.js
var d1Code string

//go:embed cache.js
var cacheCode string

//go:embed email.js
var emailCode string

const (
	eventsSocket  = "events"
	objectsFolder = "objects"
	// objectsService must have this name in a cluster.
	objectsService = "do-storage"
	// ownDate is the compatibility date of the Workers that Covey adds.
	ownDate = "2026-01-01"
	// ownFolder holds the modules of those Workers. The node's log knows their exceptions by it.
	ownFolder = "covey-internal/"
	// emailModule is the name under which the engine looks for email.js.
	emailModule = "cloudflare-internal:email"
)

// forgeable lists headers that Cloudflare sets, and that Workers therefore trust. The node sees to those that start with Cf-.
const forgeable = "True-Client-Ip X-Real-Ip"

// capnp is a value in that format.
type capnp string

// fields returns a struct of names and values. A string is text, and a slice is a list.
func fields(pairs ...any) capnp {
	var parts []string
	for i := 0; i+1 < len(pairs); i += 2 {
		parts = append(parts, fmt.Sprintf("%s = %s", pairs[i], valueOf(pairs[i+1])))
	}
	return capnp("(" + strings.Join(parts, ", ") + ")")
}

func valueOf(value any) capnp {
	switch v := value.(type) {
	case string:
		var b strings.Builder
		for _, c := range []byte(v) {
			if printable := ' ' <= c && c <= '~'; printable && c != '"' && c != '\\' {
				b.WriteByte(c)
			} else {
				fmt.Fprintf(&b, `\x%02x`, c)
			}
		}
		return capnp(`"` + b.String() + `"`)
	case []string:
		return listOf(v)
	case []capnp:
		return listOf(v)
	}
	return capnp(fmt.Sprint(value))
}

func listOf[T any](items []T) capnp {
	var parts []string
	for _, item := range items {
		parts = append(parts, string(valueOf(item)))
	}
	return capnp("[" + strings.Join(parts, ",\n") + "]")
}

// embedded returns the content of a file of the package.
func embedded(file string) capnp { return "embed " + valueOf("/"+file) }

func service(name, kind string, settings capnp) capnp { return fields("name", name, kind, settings) }

// withProps designates a service for one namespace, bucket or database.
func withProps(name, key, value string) capnp {
	return fields("name", name, "props", fields("json", string(encode(map[string]string{key: value}))))
}

func (h *host) config() (string, error) {
	services := []capnp{
		// The node applies the function's network list.
		service("internet", "network", fields("allow", []string{"public", "private"}, "deny", []string{"unix", "unix-abstract"}, "tlsOptions", fields("trustBrowserCas", true))),
		service(objectsService, "disk", fields("path", filepath.Join(h.dir, objectsFolder), "writable", true)),
		service(cacheFolder, "cache", fields("path", h.cache.dir)),
		h.eventsService(),
	}
	services = append(services, h.storageServices()...)
	for i := range h.bundle.Workers {
		own, err := h.workerServices(&h.bundle.Workers[i])
		if err != nil {
			return "", err
		}
		services = append(services, own...)
	}
	var removed []capnp
	for name := range strings.FieldsSeq(forgeable) {
		removed = append(removed, fields("name", name))
	}
	sockets := []capnp{
		fields("name", "http", "service", entry(&h.bundle.Workers[0]),
			"http", fields("forwardedProtoHeader", "X-Forwarded-Proto", "injectRequestHeaders", removed)),
		fields("name", eventsSocket, "service", "covey", "address", "unix:"+h.socket(eventsSocket), "http", fields()),
	}
	email := fields("modules", []capnp{fields("name", emailModule, "internal", true, "esModule", emailCode)})
	config := fields("services", services, "sockets", sockets, "extensions", []capnp{email}, "logging", fields("structuredLogging", true))
	return fmt.Sprintf("using Workerd = import \"/workerd/workerd.capnp\";\nconst config :Workerd.Config = %s;\n", config), nil
}

// entry returns the service that gets a Worker's requests.
func entry(w *Worker) string {
	if w.Assets != "" {
		return "assets:" + w.Name
	}
	return "worker:" + w.Name
}

// eventsService returns Covey's own Worker. It has a socket of its own, because in front of every request it would double their cost.
func (h *host) eventsService() capnp {
	bindings := []capnp{fields("name", "CACHE", "service", cacheFolder), fields("name", "CACHE_BYTES", "json", fmt.Sprint(h.cache.allowance()))}
	for _, w := range h.bundle.Workers {
		if len(w.Modules) > 0 {
			bindings = append(bindings, fields("name", "worker:"+w.Name, "service", "worker:"+w.Name))
		}
	}
	for _, db := range h.bundle.Databases {
		bindings = append(bindings, fields("name", "d1:"+db.Name, "service", withProps("d1", "database", db.Name)))
	}
	return service("covey", "worker", fields(
		"modules", []capnp{ownModule("events.js", eventsCode), ownModule("cache.js", cacheCode)}, "bindings", bindings,
		"compatibilityDate", ownDate, "compatibilityFlags", []string{"service_binding_extra_handlers"},
	))
}

func ownModule(name, code string) capnp { return fields("name", ownFolder+name, "esModule", code) }

// storageServices returns the engine's own KV, R2, D1 and rate limits, as far as they are used. Their keys and paths name the data.
func (h *host) storageServices() (all []capnp) {
	bundled := func(kind Kind, class string, bindings ...capnp) {
		modules := []capnp{fields("name", ownFolder+"engine.js", "bundled", fmt.Sprintf("/workerd/%s.js", kind))}
		if kind == D1 { // the first module is the main one
			modules = slices.Insert(modules, 0, ownModule("d1.js", d1Code))
		}
		settings := []any{"modules", modules, "compatibilityDate", ownDate, "bindings", bindings}
		if class != "" {
			namespace := fields("className", class, "uniqueKey", "covey."+string(kind), "enableSql", true)
			settings = append(settings, "durableObjectNamespaces", []capnp{namespace}, "durableObjectStorage", fields("localDisk", objectsService))
		}
		all = append(all, service(string(kind), "worker", fields(settings...)))
	}
	blobs := func(kind Kind) capnp {
		name := string(kind) + "-blobs"
		all = append(all, service(name, "bucket", fields("path", string(kind))))
		return fields("name", "BLOBS", "service", name)
	}
	if h.bundle.Has(KV) {
		// CLUSTERED would only add a cache to each instance, and then a client could miss its own write for a minute.
		bundled(KV, "KVNamespace", fields("name", "SHARD", "durableObjectNamespace", "KVNamespace"), blobs(KV))
	}
	if h.bundle.Has(R2) {
		bundled(R2, "", blobs(R2))
	}
	if h.bundle.Has(D1) {
		bundled(D1, "D1Database", fields("name", "DATABASE", "durableObjectNamespace", "D1Database"))
	}
	if h.bundle.Has(RateLimit) {
		bundled(RateLimit, "")
	}
	return all
}

func (h *host) workerServices(w *Worker) (all []capnp, _ error) {
	compatibility := []any{"compatibilityDate", w.CompatibilityDate, "compatibilityFlags", w.CompatibilityFlags}
	if w.Assets != "" {
		settings := []any{"path", filepath.Join(h.code, w.Assets), "config", string(w.AssetsConfig), "userWorker", "worker:" + w.Name}
		if len(w.Modules) == 0 {
			return []capnp{service(entry(w), "assets", fields(append(settings[:4], compatibility...)...))}, nil
		}
		all = append(all, service(entry(w), "assets", fields(settings...)))
	}
	if len(w.Modules) == 0 {
		return nil, covey.Errorf("BadPackage", "the Worker %s has neither code nor assets", w.Name)
	}
	var modules, bindings, namespaces []capnp
	for _, m := range w.Modules {
		modules = append(modules, fields("name", m.Name, m.Type, embedded(m.File)))
	}
	settings := []any{"modules", modules}
	if w.Modules[0].Type == Script {
		settings = []any{Script, embedded(w.Modules[0].File)}
	}
	for _, b := range h.bindingsOf(w) {
		kind, value, services, err := h.binding(w, b)
		if err != nil {
			return nil, err
		}
		bindings = append(bindings, fields("name", b.Name, kind, value))
		all = append(all, services...)
	}
	for _, c := range w.Classes {
		namespaces = append(namespaces, fields("className", c.Name, "uniqueKey", c.Key, "enableSql", c.SQL))
	}
	if namespaces != nil {
		settings = append(settings, "durableObjectNamespaces", namespaces, "durableObjectStorage", fields("localDisk", objectsService))
	}
	settings = append(settings, "bindings", bindings, "cacheApiOutbound", fields("name", "covey", "entrypoint", "cache"))
	return append(all, service("worker:"+w.Name, "worker", fields(append(settings, compatibility...)...))), nil
}

// bindingsOf adds the function's variables, which override a Worker's own. One that a Worker declares is not given to the others.
func (h *host) bindingsOf(w *Worker) []Binding {
	all := slices.Clone(w.Bindings)
	for _, name := range slices.Sorted(maps.Keys(h.variables)) {
		declares := func(w Worker) bool {
			return slices.ContainsFunc(w.Bindings, func(b Binding) bool { return b.Name == name })
		}
		i := slices.IndexFunc(all, func(b Binding) bool { return b.Name == name })
		if i >= 0 && (all[i].Kind == Text || all[i].Kind == JSON) {
			all[i].Kind = Secret
		} else if !slices.ContainsFunc(h.bundle.Workers, declares) {
			all = append(all, Binding{Name: name, Kind: Secret})
		}
	}
	return all
}

// binding returns the field of a binding with its value, and the services that only it uses.
func (h *host) binding(w *Worker, b Binding) (field string, value any, services []capnp, _ error) {
	own := fmt.Sprintf("%s:%s:%s", b.Kind, w.Name, b.Name)
	switch b.Kind {
	case Text, JSON:
		return string(b.Kind), b.Value, nil, nil
	case File:
		return b.Detail, embedded(b.Value), nil, nil
	case Secret:
		return "text", h.variables[b.Name], nil, nil
	case Assets:
		return "service", fields("name", entry(w), "entrypoint", "AssetWorker"), nil, nil
	case KV:
		return "kvNamespace", withProps("kv", "namespace", b.Value), nil, nil
	case R2:
		return "r2Bucket", withProps("r2", "bucket", b.Value), nil, nil
	case D1:
		fetcher := fields("name", "fetcher", "service", withProps("d1", "database", b.Value))
		return "wrapped", fields("moduleName", "cloudflare-internal:d1-api", "innerBindings", []capnp{fetcher}), nil, nil
	case RateLimit:
		return "service", fields("name", string(RateLimit), "entrypoint", "RateLimit", "props", fields("json", b.Value)), nil, nil
	case Version:
		return "json", h.version, nil, nil
	case Email:
		return "wrapped", fields("moduleName", emailModule, "entrypoint", "sender", "innerBindings", []capnp{fields("name", "name", "text", b.Name)}), nil, nil
	case Object:
		return "durableObjectNamespace", fields("className", b.Detail, "serviceName", "worker:"+b.Value), nil, nil
	case Service:
		return "service", h.designator(b), nil, nil
	case Queue:
		options := fields("injectRequestHeaders", []capnp{fields("name", queueHeader, "value", b.Value), fields("name", delayHeader, "value", cmp.Or(b.Detail, "0"))})
		return "queue", own, []capnp{service(own, "external", fields("address", "unix:"+h.socket(queuesSocket), "http", options))}, nil
	case Hyperdrive:
		db, err := parseDatabase(b.Name, h.variables)
		value := fields("designator", own, "database", db.name, "user", db.user, "password", db.password, "scheme", db.scheme)
		return "hyperdrive", value, []capnp{service(own, "external", fields("address", "unix:"+h.databaseSocket(b.Name), "tcp", fields()))}, err
	}
	return "", nil, nil, covey.Errorf("BadPackage", "this node does not know the binding %s, of the kind %s; upgrade the nodes", b.Name, b.Kind)
}

// designator returns what a service binding calls. Only the default entrypoint has assets in front of it.
func (h *host) designator(b Binding) capnp {
	props := fields("json", cmp.Or(string(b.Props), "{}"))
	if b.Detail != "" && b.Detail != "default" {
		return fields("name", "worker:"+b.Value, "entrypoint", b.Detail, "props", props)
	}
	if i := slices.IndexFunc(h.bundle.Workers, func(w Worker) bool { return w.Name == b.Value && w.Assets != "" }); i >= 0 {
		return fields("name", entry(&h.bundle.Workers[i]))
	}
	return fields("name", "worker:"+b.Value, "props", props)
}
