package manifest

import (
	"cmp"
	"encoding/json"
	"path"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/tailscale/hujson"
	"github.com/tidwall/gjson"
)

// cloudflareOnly lists the keys of Wrangler's file that need Cloudflare's own services.
const cloudflareOnly = `ai analytics_engine_datasets browser containers d1_databases dispatch_namespaces durable_objects.bindings
hyperdrive images kv_namespaces mtls_certificates pages_build_output_dir pipelines queues r2_buckets ratelimits secrets_store_secrets
send_email services site triggers.crons unsafe.bindings vectorize version_metadata workflows`

// Worker is the top level of a Cloudflare Worker's Wrangler file.
type Worker struct {
	// Main and Assets are paths from the file's folder, or empty.
	Main, Assets string
	// Env holds the vars that are text, and the settings for the Node.js runtime's worker.js.
	Env map[string]string
	// Unsupported lists the file's keys that only work on Cloudflare.
	Unsupported []string
}

// ParseWrangler parses TOML, or JSON with comments and trailing commas, as the file's name says.
func ParseWrangler(file, text string) (*Worker, error) {
	decode := toml.Unmarshal
	if path.Ext(file) != ".toml" {
		decode = unmarshalJSONC
	}
	var values map[string]any
	if err := decode([]byte(text), &values); err != nil {
		return nil, err
	}
	plain, err := json.Marshal(values)
	if err != nil {
		return nil, err
	}
	config := gjson.ParseBytes(plain)
	w := &Worker{
		Main:   config.Get("main").Str,
		Assets: cmp.Or(config.Get("assets.directory").Str, config.Get("pages_build_output_dir").Str),
		Env:    map[string]string{"CF_WORKER_CONFIG": config.Get("{vars,assets}").Raw},
	}
	for name, value := range config.Get("vars").Map() {
		if value.Type == gjson.String {
			w.Env[name] = value.Str
		}
	}
	for key := range strings.FieldsSeq(cloudflareOnly) {
		if len(config.Get(key).Array()) > 0 {
			w.Unsupported = append(w.Unsupported, key)
		}
	}
	return w, nil
}

func unmarshalJSONC(text []byte, into any) error {
	plain, err := hujson.Standardize(append(text, '\n')) // a comment needs the end of its line
	if err != nil {
		return err
	}
	return json.Unmarshal(plain, into)
}
