package wrangler

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/project/manifest"
)

// These are the keys in the schema of Wrangler 4.173, those that it has dropped, and those that a framework's build
// adds. Each is translated, is refused by name, or has no bearing on who may call the Worker.
const (
	fileKeys = `$schema access account_id addresses agent_memory ai ai_search ai_search_namespaces alias analytics analytics_engine_datasets
		artifacts assets base_dir browser build cache cloudchamber compatibility_date compatibility_flags compliance_region configPath
		connect containers d1_databases data_blobs define definedEnvironments dependencies_instrumentation dev dispatch_namespaces
		durable_objects env exports federated_credentials find_additional_modules first_party_worker flagship hyperdrive images
		jsx_factory jsx_fragment k2 keep_names keep_vars kv_namespaces legacy_env limits logfwdr logpush main media migrations minify
		mtls_certificates name no_bundle node_compat observability oidc_tokens otlp pages_build_output_dir pipelines placement
		preserve_file_names preview_urls previews python_modules queues r2_buckets ratelimits realtimekit route routes rules secrets
		secrets_store_secrets send_email send_metrics services site stream streaming_tail_consumers tail_consumers targetEnvironment
		text_blobs topLevelName triggers tsconfig unsafe unsafe_hello_world upload_source_maps usage_model userConfigPath vars vectorize
		version_metadata vpc_networks vpc_services wasm_modules worker_loaders workers_dev workflows`
	routeKeys  = "custom_domain enabled pattern previews_enabled zone_id zone_name"
	assetsKeys = "base_path binding directory html_handling not_found_handling run_worker_first"
)

// refuseUnknown refuses an object's keys that are not known. A later release of Wrangler may use one to guard a Worker.
func (t *translator) refuseUnknown(what string, object gjson.Result, known string) {
	unknown := object.Map()
	for key := range strings.FieldsSeq(known) {
		delete(unknown, key)
	}
	// A framework's build writes an empty list for each kind of binding that its Wrangler knows.
	maps.DeleteFunc(unknown, func(_ string, value gjson.Result) bool { return value.IsArray() && len(value.Array()) == 0 })
	for _, key := range slices.Sorted(maps.Keys(unknown)) {
		t.hazards = append(t.hazards, manifest.Hazard{Name: "key:" + key, Reason: fmt.Sprintf(
			"Covey does not understand %q in %s, and would ignore it; check that the Worker's protection does not depend on it", key, what)})
	}
}
