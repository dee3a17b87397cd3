package workerd

import (
	"encoding/json"
	"slices"
)

// BundleFile is the file of a function's package that holds its [Bundle] as JSON.
const BundleFile = "workers.json"

// Bundle describes the Workers of a function. Its paths start at the top of the package.
type Bundle struct {
	// Workers begins with the one that gets the requests.
	Workers []Worker `json:"workers"`
	// Bucket is the app's bucket that holds the state, or empty if there is none.
	Bucket string `json:"bucket,omitempty"`
	// WaitsUntil means that some code mentions waitUntil, and so may work after its last answer.
	WaitsUntil bool `json:"waitsUntil,omitempty"`
	// Databases holds those of D1.
	Databases []Database `json:"databases,omitempty"`
	// Triggers maps the names of triggers to the Workers that get their events. Any other goes to the first.
	Triggers map[string]string `json:"triggers,omitempty"`
}

// Worker is one script with its bindings.
type Worker struct {
	Name               string   `json:"name"`
	CompatibilityDate  string   `json:"compatibilityDate"`
	CompatibilityFlags []string `json:"compatibilityFlags,omitempty"`
	// Modules begins with the main one. It is empty if the Worker only has assets.
	Modules  []Module  `json:"modules,omitempty"`
	Bindings []Binding `json:"bindings,omitempty"`
	Classes  []Class   `json:"classes,omitempty"`
	// Assets is a folder, or empty. AssetsConfig is that of workerd's AssetsService.
	Assets       string          `json:"assets,omitempty"`
	AssetsConfig json.RawMessage `json:"assetsConfig,omitempty"`
}

// Module is a part of a Worker's code.
type Module struct {
	Name string `json:"name"`
	// Type is a field of workerd's Module, such as esModule, or else [Script].
	Type string `json:"type"`
	File string `json:"file"`
}

// Script is the type of the only module of a Worker in the Service Worker format.
const Script = "serviceWorkerScript"

// Kind is the type of a [Binding].
type Kind string

// The kinds of bindings, and what their Value is.
const (
	Text       Kind = "text"       // the text
	JSON       Kind = "json"       // the JSON
	File       Kind = "file"       // a path; Detail is text, data or wasmModule
	Secret     Kind = "secret"     // nothing; the function has a variable of the same name
	Assets     Kind = "assets"     // nothing
	KV         Kind = "kv"         // the name of the data
	R2         Kind = "r2"         // the same
	D1         Kind = "d1"         // the same
	Object     Kind = "object"     // the Worker that has the class in Detail
	Service    Kind = "service"    // a Worker; Detail may name its entrypoint
	Queue      Kind = "queue"      // the queue; Detail may have the default delay in seconds
	Hyperdrive Kind = "hyperdrive" // nothing; the function's variable of the same name has the database's URL
	RateLimit  Kind = "ratelimit"  // the namespace, limit and period, as JSON
	Version    Kind = "version"    // nothing
	Email      Kind = "email"      // nothing
)

// Binding is a member of a Worker's env.
type Binding struct {
	Name   string `json:"name"`
	Kind   Kind   `json:"kind"`
	Value  string `json:"value,omitempty"`
	Detail string `json:"detail,omitempty"`
	// Props is what a bound Worker finds in ctx.props.
	Props json.RawMessage `json:"props,omitempty"`
}

// Class is that of some Durable Objects.
type Class struct {
	Name string `json:"name"`
	// Key names their data, and so stays when the class is renamed.
	Key string `json:"key"`
	SQL bool   `json:"sql,omitempty"`
}

// Database is one of D1.
type Database struct {
	Name string `json:"name"`
	// Bindings holds further names by which users know it.
	Bindings []string `json:"bindings"`
	// Table records which of the Migrations have been applied.
	Table      string      `json:"table"`
	Migrations []Migration `json:"migrations,omitempty"`
}

// Migration is a file of SQL.
type Migration struct {
	Name string `json:"name"`
	File string `json:"file"`
}

// Has reports whether a Worker has a binding of the kind.
func (b *Bundle) Has(kind Kind) bool {
	return slices.ContainsFunc(b.Workers, func(w Worker) bool {
		return slices.ContainsFunc(w.Bindings, func(each Binding) bool { return each.Kind == kind })
	})
}

// HasObjects reports whether state lives in Durable Objects, as that of KV and D1 also does.
func (b *Bundle) HasObjects() bool {
	return b.Has(KV) || b.Has(D1) || slices.ContainsFunc(b.Workers, func(w Worker) bool { return len(w.Classes) > 0 })
}
