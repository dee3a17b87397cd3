// Code generated from the settings in node/appconfig by make generate. DO NOT EDIT.

package wire

// FunctionSpec defines a version. A zero field selects the default, and the default Runtime is
// "go". Responses show the values of Env as [Redacted]. MaxQueued applies across the cluster
// if MaxInstances is set, and otherwise per node. The MaxConcurrency, Rate and Burst of the "live"
// version apply to all versions.
type FunctionSpec struct {
	// Free-form description.
	Description string `json:"description,omitempty"`
	// Labels for your own use.
	Labels map[string]string `json:"labels,omitempty"`
	// Runtime of the function.
	Runtime string `json:"runtime,omitempty"`
	// Language and version that the function runs on, such as python3.13 (default from the project's files).
	Base string `json:"base,omitempty"`
	// Function to call: module.function for python and lambda, file.export for nodejs; or tasks, or tasks:MODULE,MODULE, for the tasks that the code declares.
	Handler string `json:"handler,omitempty"`
	// Program and arguments to run, for http, exec, wasm or plugin.
	Command string `json:"command,omitempty"`
	// Program and arguments that replace an image's ENTRYPOINT and CMD; command adds further arguments.
	Entrypoint string `json:"entrypoint,omitempty"`
	// Environment variables.
	Env map[string]string `json:"env,omitempty"`
	// Secrets of the app to set as variables, each as NAME or VARIABLE=NAME.
	Secrets []string `json:"secrets,omitempty"`
	// Secrets to provide as files in memory; the path is in NAME_FILE, or in VARIABLE for VARIABLE=NAME.
	SecretFiles []string `json:"secret_files,omitempty"`
	// What the function may connect to: internet, none, or names, wildcards, addresses and CIDR ranges, each with an optional port (default internet, unless an admin set another).
	Network []string `json:"network,omitempty"`
	// Memory limit of each instance; by default three quarters of its node's, or 256MiB on a node that does not overcommit (at least 16MiB; at most 1024GiB).
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
	// Disk space for each instance's temporary files, which otherwise count as its memory (at least 16MiB; at most 1024GiB).
	ScratchBytes uint64 `json:"scratch_bytes,omitempty"`
	// Maximum run time of a call; by default 30s, or 5m for http, 15m for workerd and for covey map, and 1h for a job; only a job may exceed 15m (at most 24h).
	TimeoutMS uint64 `json:"timeout_ms,omitempty"`
	// Run every call in the background, in an instance of its own, for up to 24 hours.
	Job bool `json:"job,omitempty"`
	// How long the status and the response of a finished asynchronous call or job are kept; by default 24h (at least 1s; at most 24h).
	ResultRetentionMS uint64 `json:"result_retention_ms,omitempty"`
	// Run every call as a durable execution, which can wait for days and survives the loss of its node.
	Durable bool `json:"durable,omitempty"`
	// Maximum duration of a whole execution; by default 366d (at most 366d).
	DurableTimeoutMS uint64 `json:"durable_timeout_ms,omitempty"`
	// How long an execution and its name are kept after its end; by default 14d (at most 90d).
	DurableRetentionMS uint64 `json:"durable_retention_ms,omitempty"`
	// Time that an instance gets to start, extended up to four times as long while it is busy; by default 10s, or 30s for http and lambda (at most 5m).
	StartTimeoutMS uint64 `json:"start_timeout_ms,omitempty"`
	// Time that an instance gets to exit before it is killed; by default 10s (at most 5m).
	StopTimeoutMS uint64 `json:"stop_timeout_ms,omitempty"`
	// Path that returns a status below 400 once a web server is ready, or none to ignore an image's HEALTHCHECK.
	Health string `json:"health,omitempty"`
	// Host name that the health check asks for (default the function's first domain).
	HealthHost string `json:"health_host,omitempty"`
	// How long an instance is kept after its last call; by default a few minutes, or a day if the function is slow to start; a node that needs the memory stops it sooner (at most 24h).
	IdleTTLMS uint64 `json:"idle_ttl_ms,omitempty"`
	// Allow a call to be retried when its outcome is unknown.
	Idempotent bool `json:"idempotent,omitempty"`
	// For exec and wasm, run the program once before the first call, with COVEY_INIT_RUN=1 and no input.
	InitRun bool `json:"init_run,omitempty"`
	// For exec and wasm, send the output as the program writes it, with no limit on its size.
	StreamOutput bool `json:"stream_output,omitempty"`
	// For exec and wasm, the content type of the output.
	OutputType string `json:"output_type,omitempty"`
	// Number of calls that one instance handles at a time; by default 1000 for Go, gRPC plugins and Workers modules, 4000 for http, 64 with preload, otherwise 1 (at most 10000).
	Concurrency uint32 `json:"concurrency,omitempty"`
	// Import a Python handler once in each instance, and fork a worker process for each concurrent call.
	Preload bool `json:"preload,omitempty"`
	// Number of instances to keep warm across the cluster (at most 100000).
	MinInstances uint32 `json:"min_instances,omitempty"`
	// Maximum number of instances across the cluster; by default limited by memory (at most 100000).
	MaxInstances uint32 `json:"max_instances,omitempty"`
	// Maximum number of calls waiting for an instance; 0 disables waiting (default 10000; at most 1000000).
	MaxQueued *uint32 `json:"max_queued,omitempty"`
	// Maximum number of running calls across the cluster; by default unlimited (at most 1000000).
	MaxConcurrency uint32 `json:"max_concurrency,omitempty"`
	// Maximum calls per second: of events and asynchronous calls in the whole cluster, and of other calls on each node (at most 1000000).
	Rate float64 `json:"rate,omitempty"`
	// Number of calls that the rate limit admits at once (at most 1000000).
	Burst uint32 `json:"burst,omitempty"`
	// Minimum sandbox level of a node that runs the function (none, hidden, isolated, full; default none).
	MinSandbox string `json:"min_sandbox,omitempty" enum:"none,hidden,isolated,full"`
	// Labels that a node must have to run the function.
	NodeSelector map[string]string `json:"node_selector,omitempty"`
	// Sticky routing: with cookie or header:NAME, a web app's client stays on one instance; with key, calls with the same key go to the same node.
	Affinity string `json:"affinity,omitempty"`
	// Provisioned keeps instances warm on a schedule.
	Provisioned []Provision `json:"provisioned,omitempty"`
	// TaskDefaults holds for the tasks whose code does not say otherwise.
	TaskDefaults TaskSettings `json:"task_defaults,omitzero"`
	// Tasks overrides what the code declares, by the task's name.
	Tasks map[string]TaskSettings `json:"tasks,omitempty"`
	// Permissions lists what the function may do, such as "table/carts: [get, put]". If it is nil,
	// the function may use its own app.
	Permissions *[]string `json:"permissions,omitzero"`
	// SingleVersion means that only the live version may run, because its instances own data. Like the next four
	// fields, it comes from the translator of another platform's project.
	SingleVersion bool `json:"single_version,omitempty"`
	// StateBucket is the bucket in which instances keep their data. Writing to it needs the deploy scope.
	StateBucket string `json:"state_bucket,omitempty"`
	// Data names what the version keeps, such as "D1 database main". A deploy asks before it leaves one behind.
	Data []string `json:"data,omitempty"`
	// KeyedHandlers lists the handlers that need a key, if the function checks keys itself.
	KeyedHandlers []string `json:"keyed_handlers,omitempty"`
	// KeylessHandlers lists its other handlers. A change asks before it moves one here.
	KeylessHandlers []string `json:"keyless_handlers,omitempty"`
	// TemporaryDatabases has patterns of the database files that an instance may write, although they are lost with each instance.
	TemporaryDatabases []string `json:"temporary_databases,omitempty"`
	// Publish has patterns of the files that public routes may serve although they look private, such as "public/examples/**/*.sql".
	// They start at the top of the package.
	Publish []string `json:"publish,omitempty"`
	// Artifacts holds the code, at most one artifact per platform.
	Artifacts []Artifact `json:"artifacts"`
}

// TaskSettings holds settings of a task. A zero field sets nothing.
type TaskSettings struct {
	// Maximum run time of a call; by default the function's, or 1h for a job (at most 24h).
	TimeoutMS uint64 `json:"timeout_ms,omitempty"`
	// Number of attempts before a call is dead-lettered; by default as for a trigger (at most 1000).
	Attempts uint32 `json:"attempts,omitempty"`
	// Minimum delay before a retry (at most 24h).
	MinBackoffMS uint64 `json:"min_backoff_ms,omitempty"`
	// Maximum delay before a retry (at most 24h).
	MaxBackoffMS uint64 `json:"max_backoff_ms,omitempty"`
	// How long a call is retried after it was accepted (at most 365d).
	MaxAgeMS uint64 `json:"max_age_ms,omitempty"`
	// Maximum calls per second, in place of the function's rate (at most 1000000).
	Rate float64 `json:"rate,omitempty"`
	// Maximum number of its submitted calls in progress across the cluster, and of each trigger's events (at most 1000000).
	MaxConcurrency uint32 `json:"max_concurrency,omitempty"`
	// Maximum number of calls in progress for each group (at most 1000000).
	PerGroupMaxConcurrency uint32 `json:"per_group_max_concurrency,omitempty"`
	// Maximum calls per second for each group (at most 1000000).
	PerGroupRate float64 `json:"per_group_rate,omitempty"`
	// Priority of the calls that state none, which also decides between the function's tasks (high, normal, low).
	Priority string `json:"priority,omitempty" enum:"high,normal,low"`
	// Run each call in an instance of its own, for up to 24 hours.
	Job *bool `json:"job,omitempty"`
	// When to run the task without arguments, as for a schedule trigger; none takes away the schedule in its code.
	Schedule string `json:"schedule,omitempty"`
	// Time zone of the schedule, such as Europe/Berlin.
	Zone string `json:"zone,omitempty"`
}

// Limits caps an app's resource use. A zero field sets no limit, except that MaxStorageBytes
// has a default. Budgets apply to calendar months in UTC.
type Limits struct {
	// Maximum number of functions.
	MaxFunctions uint32 `json:"max_functions,omitempty"`
	// Largest memory limit that a function may have.
	MaxMemoryBytes uint64 `json:"max_memory_bytes,omitempty"`
	// Longest timeout that a function may request.
	MaxTimeoutMS uint64 `json:"max_timeout_ms,omitempty"`
	// Largest request body of a call.
	MaxPayloadBytes uint64 `json:"max_payload_bytes,omitempty"`
	// Storage quota for code, objects, queues, results, streams and tables.
	MaxStorageBytes uint64 `json:"max_storage_bytes,omitempty"`
	// Quota for the definitions of functions, triggers, releases and other resources (default 32MiB).
	MaxStateBytes uint64 `json:"max_state_bytes,omitempty"`
	// Maximum number of calls that each node accepts at a time.
	MaxConcurrency uint32 `json:"max_concurrency,omitempty"`
	// Maximum number of open durable executions (default 1000000).
	MaxExecutions uint32 `json:"max_executions,omitempty"`
	// Largest history of one durable execution, with its inputs and results (default 100MiB).
	MaxHistoryBytes uint64 `json:"max_history_bytes,omitempty"`
	// Maximum calls per second that each node accepts.
	Rate uint32 `json:"rate,omitempty"`
	// Number of calls that the rate limit admits at once.
	Burst uint32 `json:"burst,omitempty"`
	// Monthly budget of calls; Covey warns at 80% and 100%.
	BudgetCalls uint32 `json:"budget_calls,omitempty"`
	// Monthly budget of GB-seconds; Covey warns at 80% and 100%.
	BudgetGbSeconds uint32 `json:"budget_gb_seconds,omitempty"`
	// Refuse calls once a monthly budget is used up.
	BudgetStop bool `json:"budget_stop,omitempty"`
	// Deny all access to functions that list no permissions.
	RequirePermissions bool           `json:"require_permissions,omitempty"`
	Advisories         AdvisoryPolicy `json:"advisories,omitzero"`
	Network            NetworkRules   `json:"network,omitzero"`
}
