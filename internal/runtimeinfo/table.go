package runtimeinfo

import (
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/language"
)

// The names of the runtimes. Use them to choose a runtime, and [Of] to learn about one.
const (
	Go      = "go"
	Python  = language.Python
	NodeJS  = language.NodeJS
	Lambda  = "lambda"
	Exec    = "exec"
	HTTP    = "http"
	Wasm    = "wasm"
	Plugin  = "plugin"
	Static  = "static"
	Workerd = language.Workerd
	Azure   = "azure"
)

// table is in display order, and never changes. It is not built by a function, because calls consult it.
var table = []Traits{
	{Name: Go, Code: Binary, Sharing: Shared, LargePayloads: true, Cancels: true},
	{Name: Python, Host: "plugins/runtime/python.Host", Language: language.Python, Needs: "python3 (3.9 or newer)", Prepares: true, Preloads: true, LargePayloads: true, Cancels: true, ExactValues: true},
	{Name: NodeJS, Host: "plugins/runtime/nodejs.Host", Language: language.NodeJS, Needs: "nodejs (18 or newer)", Prepares: true, Sharing: InstanceDecides, LargePayloads: true, Cancels: true, StrictResults: true, ExactValues: true},
	{
		Name: Lambda, Host: "plugins/runtime/lambda.Main", Native: true, Images: true, Prepares: true, LambdaAPI: true, Preloads: true, SlowStart: true,
		AnyHandler: true, DefaultHandler: "lambda_function.lambda_handler", ReportLines: true,
	},
	{Name: Exec, Host: "plugins/runtime/command.Main", Native: true, Command: true, Images: true, Stdio: true, LargePayloads: true},
	{
		Name: HTTP, Host: "plugins/runtime/command.ServerMain", Native: true, Command: true, Images: true, Prepares: true, WebServer: true, Sharing: Shared, SlowStart: true,
		BuildScript: true,
	},
	{Name: Wasm, Host: "plugins/runtime/wasm.Main", Code: Module, Command: true, Prepares: true, Stdio: true},
	{Name: Plugin, Host: "plugins/runtime/command.PluginMain", Native: true, Command: true, Sharing: Shared},
	{
		Name: Workerd, Host: "clouds/cloudflare/workerd.Main", Native: true, WebServer: true, HostsEvents: true, Sharing: Shared, SlowStart: true,
		ClientHeader: "Cf-Connecting-Ip", QuickRequests: true, Compresses: true, HoldsLeases: true, CachesDatabases: true,
	},
	{
		Name: Azure, Host: "clouds/azure/host.Main", Native: true, Prepares: true, WebServer: true, HostsEvents: true, Sharing: Shared, SlowStart: true,
		BuildScript: true, Inspected: true, EventRecords: true,
	},
	{Name: Static, Code: Site},
}

// Of returns the traits of a runtime. A name that this build does not know, such as one from
// a newer release, has the zero value of each trait.
func Of(name string) Traits {
	for i := range table {
		if table[i].Name == name {
			return table[i]
		}
	}
	return Traits{Name: name}
}

// All returns every runtime, in display order.
func All() []Traits { return slices.Clone(table) }

// Names returns the names of the runtimes that match, in display order.
func Names(match func(Traits) bool) (names []string) {
	for _, t := range table {
		if match(t) {
			names = append(names, t.Name)
		}
	}
	return names
}

// Suggest is Names for advice to a user. Web servers come first, as the most likely choice.
func Suggest(match func(Traits) bool) []string {
	servers := Names(func(t Traits) bool { return match(t) && t.WebServer && !t.HostsEvents })
	others := Names(func(t Traits) bool { return match(t) && !t.WebServer })
	return append(servers, others...)
}

// ForImages suggests the runtimes that a container image can have.
func ForImages() []string { return Suggest(func(t Traits) bool { return t.Images }) }

// Either joins names for a message, as in "http, lambda or exec".
func Either(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " or " + names[last]
}
