// Code generated from the settings in events/trigger by make generate. DO NOT EDIT.

package wire

import "encoding/json"

// TriggerSpec holds the settings of a trigger. It must name exactly one event source.
// A zero field selects the default.
type TriggerSpec struct {
	// Function to call: NAME[:QUALIFIER]. Or connection/NAME, or a source as KIND/NAME.
	Function string `json:"function,omitempty"`
	// Name of the queue source to take events from.
	Queue string `json:"queue,omitempty"`
	// EventBridge pattern that an event must match.
	Pattern json.RawMessage `json:"pattern,omitempty"`
	// Maximum number of events per call (default 1; at most 10000).
	Batch uint32 `json:"batch,omitempty"`
	// How long to wait for a batch to fill (at most 5m).
	WindowMS uint64 `json:"window_ms,omitempty"`
	// Event format that the function receives; auto means lambda for the lambda runtime, google for the Functions Framework, and raw otherwise (auto, raw, lambda, cloudevents, google; default auto).
	Format string `json:"format,omitempty" enum:"auto,raw,lambda,cloudevents,google"`
	// Maximum number of events in progress across the cluster (at most 1000000).
	MaxConcurrency uint32 `json:"max_concurrency,omitempty"`
	// Let a window find out how many calls may run, which is the default; with false, maxConcurrency alone decides.
	Adaptive *bool `json:"adaptive,omitempty"`
	// Number of attempts before an event is dead-lettered; by default 12, but 3 for timeouts, crashes, jobs and schedules (at most 1000).
	Attempts uint32 `json:"attempts,omitempty"`
	// Minimum delay before a retry (default 10s; at most 24h).
	MinBackoffMS uint64 `json:"min_backoff_ms,omitempty"`
	// Maximum delay before a retry; by default 1h, or 2m if attempts is set (at most 24h).
	MaxBackoffMS uint64 `json:"max_backoff_ms,omitempty"`
	// How long an event is retried after its first attempt, or an asynchronous call after it was accepted; by default 6h, without the time that it waits for its turn (at most 365d).
	MaxAgeMS uint64 `json:"max_age_ms,omitempty"`
	// Destination for a record of each processed event: KIND/NAME or a URL.
	OnSuccess string `json:"on_success,omitempty"`
	// Destination for a record of each failed event: KIND/NAME or a URL.
	OnFailure string `json:"on_failure,omitempty"`
	// Where failed events go instead of the trigger's own dead letters: queue/NAME or topic/NAME.
	DeadLetter string `json:"dead_letter,omitempty"`
	// Maximum number of calls in progress for each group, across the cluster (at most 1000000).
	PerGroupMaxConcurrency uint32 `json:"per_group_max_concurrency,omitempty"`
	// Maximum calls per second for each group, across the cluster (at most 1000000).
	PerGroupRate float64 `json:"per_group_rate,omitempty"`
	// Number of a group's calls that its rate admits at once (at most 1000000).
	PerGroupBurst uint32 `json:"per_group_burst,omitempty"`
	// JSON Schema that each event must satisfy.
	Schema json.RawMessage `json:"schema,omitempty"`
	// Create the trigger in the paused state.
	Paused bool `json:"paused,omitempty"`
	// Free-form description.
	Description string `json:"description,omitempty"`
	// Name of the topic source to take events from.
	Topic string `json:"topic,omitempty"`
	// Pattern that an event's attributes must match, as in a filter policy of SNS.
	Attributes json.RawMessage `json:"attributes,omitempty"`
	// Deliver the document that SNS sends to a queue, or that DynamoDB sends to Kinesis.
	Envelope bool `json:"envelope,omitempty"`
	// Where the subscription starts: now, all or an RFC 3339 time (default now).
	Start string `json:"start,omitempty"`
	// Name of the bus source to take events from.
	Bus string `json:"bus,omitempty"`
	// Name of the stream source to take events from.
	Stream string `json:"stream,omitempty"`
	// Name of the bucket source to take events from.
	Bucket string `json:"bucket,omitempty"`
	// Match only keys with this prefix.
	Prefix string `json:"prefix,omitempty"`
	// Match only keys with this suffix.
	Suffix string `json:"suffix,omitempty"`
	// Match only these types of change (created, removed).
	Changes []string `json:"changes,omitempty"`
	// Name of the table source to take events from.
	Table string `json:"table,omitempty"`
	// Type of Firestore event to match, and to send in the format google; written matches all changes (written, created, updated, deleted).
	Firestore string `json:"firestore,omitempty" enum:"written,created,updated,deleted"`
	// Topic to take events from, as CONNECTION/TOPIC.
	Kafka string `json:"kafka,omitempty"`
	// Consumer group or durable consumer to use; Covey resumes from its position and never deletes it (default a new one).
	Group string `json:"group,omitempty"`
	// Stream to take events from, as CONNECTION/STREAM.
	Jetstream string `json:"jetstream,omitempty"`
	// Name of the postgres source to take events from.
	Postgres string `json:"postgres,omitempty"`
	// When to run: a cron expression, rate(5 minutes) or at(2026-12-24T18:00:00).
	Schedule string `json:"schedule,omitempty"`
	// Time zone of the schedule, such as Europe/Berlin (default UTC).
	Zone string `json:"zone,omitempty"`
	// Maximum random delay added to each run (at most 24h).
	JitterMS uint64 `json:"jitter_ms,omitempty"`
	// What to do with missed runs (once, skip, all; default once).
	Misfire string `json:"misfire,omitempty" enum:"once,skip,all"`
	// Skip a run while the previous one is still running.
	NoOverlap bool `json:"no_overlap,omitempty"`
	// JSON text to send instead of a description of the run.
	Input string `json:"input,omitempty"`
	// Requests to serve: [METHOD ]PATH, or $default for all that match no other route.
	Route string `json:"route,omitempty"`
	// Host names to serve routes on, instead of under /app/APP.
	Domains []string `json:"domains,omitempty"`
	// How requests are authorized: private needs a token, public nothing, webhook a signature, and authorizer asks a function (private, public, webhook, authorizer; default private).
	Auth string `json:"auth,omitempty" enum:"private,public,webhook,authorizer"`
	// Function that allows or denies each request, as NAME or NAME:ALIAS.
	Authorizer string `json:"authorizer,omitempty"`
	// What the authorizer gets: the whole request (the default), only a token, or a JWT whose claims it returns (request, token, jwt).
	AuthorizerType string `json:"authorizer_type,omitempty" enum:"request,token,jwt"`
	// Where a request must carry credentials, or else it gets 401; each is header:NAME or query:NAME, and the default for a token is header:Authorization.
	AuthorizerIdentity []string `json:"authorizer_identity,omitempty"`
	// Version of the event format that the authorizer gets; by default the same as the payload setting (1.0, 2.0).
	AuthorizerPayload string `json:"authorizer_payload,omitempty" enum:"1.0,2.0"`
	// Accepted scopes; a JWT must have at least one of them.
	AuthorizerScopes []string `json:"authorizer_scopes,omitempty"`
	// Stage that the authorizer sees, as it did on AWS (default $default).
	AuthorizerStage string `json:"authorizer_stage,omitempty"`
	// First segments of the route's path, to hide from an authorizer that was written without them.
	AuthorizerPrefix string `json:"authorizer_prefix,omitempty"`
	// Function that must accept the API key in the header x-api-key, as a token, before the authorizer is asked.
	AuthorizerKeyCheck string `json:"authorizer_key_check,omitempty"`
	// Signature scheme of the webhook (github, stripe, slack, hmac).
	Webhook string `json:"webhook,omitempty" enum:"github,stripe,slack,hmac"`
	// Environment variables of the function that hold the signing keys.
	WebhookSecret []string `json:"webhook_secret,omitempty"`
	// Header that carries an hmac signature.
	WebhookHeader string `json:"webhook_header,omitempty"`
	// Accept WebSockets, and call the function when one opens, sends a message or closes; a web app serves its own without this.
	Websocket bool `json:"websocket,omitempty"`
	// Origins that may send cross-origin requests, or * for all.
	CORS []string `json:"cors,omitempty"`
	// Methods allowed in cross-origin requests.
	CORSMethods []string `json:"cors_methods,omitempty"`
	// Headers allowed in cross-origin requests.
	CORSHeaders []string `json:"cors_headers,omitempty"`
	// Response headers that other origins may read.
	CORSExpose []string `json:"cors_expose,omitempty"`
	// Allow credentials in cross-origin requests.
	CORSCredentials bool `json:"cors_credentials,omitempty"`
	// How long browsers may cache a preflight response (at least 1s; at most 365d).
	CORSMaxAgeMS uint64 `json:"cors_max_age_ms,omitempty"`
	// Folder of the function's package to serve files from, instead of calling it.
	StaticDir string `json:"static_dir,omitempty"`
	// Bucket to serve files from, as NAME or NAME/PREFIX.
	StaticBucket string `json:"static_bucket,omitempty"`
	// File to serve for a folder (default index.html).
	StaticIndex string `json:"static_index,omitempty"`
	// File to serve instead of a 404, for single-page apps.
	StaticFallback string `json:"static_fallback,omitempty"`
	// How long clients may cache a file without revalidating it (at least 1s; at most 365d).
	StaticMaxAgeMS uint64 `json:"static_max_age_ms,omitempty"`
	// Status of a static response, sent instead of calling a function (at least 200; at most 599).
	ResponseStatus uint32 `json:"response_status,omitempty"`
	// Headers of the static response.
	ResponseHeaders map[string]string `json:"response_headers,omitempty"`
	// Body of the static response.
	ResponseBody string `json:"response_body,omitempty"`
	// Version of the lambda format; by default 1.0 with gateway rest, and otherwise 2.0 (1.0, 2.0).
	Payload string `json:"payload,omitempty" enum:"1.0,2.0"`
	// Treat paths, cookies and bodies as this AWS front end does: a REST API, an HTTP API or a function URL (rest, http, url).
	Gateway string `json:"gateway,omitempty" enum:"rest,http,url"`
	// Media types, such as image/* or */*, whose bodies travel in Base64 with gateway rest.
	BinaryTypes []string `json:"binary_types,omitempty"`
	// Route to report in Lambda events instead of this one, with its path parameters, as METHOD PATH or $default.
	EventRoute string `json:"event_route,omitempty"`
	// Forward a Lambda function's output as it arrives, instead of reading it as a JSON response.
	Streaming bool `json:"streaming,omitempty"`
	// Apply the settings to the function's asynchronous calls.
	Async bool `json:"async,omitempty"`
}

// SourceSpec holds the settings of a source. A zero field selects the default.
type SourceSpec struct {
	// Deliver messages in order even if they have no key.
	Ordered bool `json:"ordered,omitempty"`
	// Drop a message of an SQS client if one with the same body arrived in the last ten minutes.
	Deduplicate bool `json:"deduplicate,omitempty"`
	// How long to delay the delivery of a new message (at most 366d).
	DelayMS uint64 `json:"delay_ms,omitempty"`
	// How long a received message stays hidden from other consumers (default 30s; at most 12h).
	VisibilityTimeoutMS uint64 `json:"visibility_timeout_ms,omitempty"`
	// Number of times a client can receive a message before it is dead-lettered (default 5; at most 1000).
	MaxReceives uint32 `json:"max_receives,omitempty"`
	// Connection to the server that holds the events.
	Connection string `json:"connection,omitempty"`
	// Name of the topic or stream on the connection's server (default the source's name).
	Remote string `json:"remote,omitempty"`
	// Free-form description.
	Description string `json:"description,omitempty"`
	// How long events are retained for reading and replay (at least 1s; at most 365d).
	RetentionMS uint64 `json:"retention_ms,omitempty"`
	// Lifetime of items that are written without a TTL (at most 3650d).
	ItemTTLMS uint64 `json:"item_ttl_ms,omitempty"`
	// Partition key and optional sort key of a typed table, each as NAME, NAME:number or NAME:binary.
	Key []string `json:"key,omitempty"`
	// Secondary indexes of a typed table, by name; each has the field key, and optionally the fields local and include.
	Indexes json.RawMessage `json:"indexes,omitempty"`
	// Attribute that holds the date when an item of a typed table expires, in seconds since 1970.
	Expires string `json:"expires,omitempty"`
	// What a typed table's events contain: the item before and after the change (the default), one of the two, or only its keys (both, new, old, keys).
	Images string `json:"images,omitempty" enum:"both,new,old,keys"`
	// Tables whose changes become events, each as TABLE or SCHEMA.TABLE.
	Tables []string `json:"tables,omitempty"`
	// Tasks and functions that its rows may call.
	Tasks []string `json:"tasks,omitempty"`
}
