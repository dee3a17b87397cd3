// Code generated from the routes below node/api by make generate. DO NOT EDIT.

package wire

import "time"

// Endpoint is the API of one node.
type Endpoint struct {
	// URL has the node's advertised address, which not every client may be able to reach.
	URL string `json:"url"`
}

// Connection is a server outside the cluster, as the answering node has last seen it.
type Connection struct {
	App  string `json:"app"`
	Name string `json:"name"`
	ConnectionSpec
	HeaderNames []string `json:"header_names,omitempty"`
	// State is "pending" until the server has answered or failed. It is "unchecked" for HTTP and SMTP, which
	// are contacted only to send an event, and "degraded" if the server answers, but a user has a problem.
	// Error says why it is "failed" or "paused".
	State   string           `json:"state" enum:"ok,degraded,failed,paused,pending,unchecked"`
	Error   string           `json:"error,omitempty"`
	UsedBy  []ConnectionUser `json:"used_by,omitempty"`
	Updated time.Time        `json:"updated"`
}

// ConnectionSpec says how to reach a server. Kafka, NATS and PostgreSQL take the secrets and
// certificates. HTTP and SMTP take the other settings, whose texts are templates with
// placeholders such as {{data.total}}.
type ConnectionSpec struct {
	// URL is ENGINE[+tls]://[USER@]HOST[:PORT][,HOST…][/DATABASE][?OPTIONS], or an http, https, smtp, smtps or
	// smtp+insecure URL. Those are stored sealed, and responses contain only their scheme and host.
	URL string `json:"url"`
	// PasswordSecret names the secret that holds the password, or a NATS token or credentials file.
	PasswordSecret string `json:"password_secret,omitempty"`
	// CA replaces the CAs of the machine. It is PEM, like Certificate and the value of KeySecret.
	CA          string `json:"ca,omitempty"`
	Certificate string `json:"certificate,omitempty"`
	KeySecret   string `json:"key_secret,omitempty"`

	// Header is stored sealed, and no response contains it.
	Header map[string]string `json:"header,omitempty"`
	// Method is POST if empty.
	Method      string `json:"method,omitempty" enum:"POST,PUT,PATCH"`
	ContentType string `json:"content_type,omitempty"`
	// Body is the payload of the event if empty.
	Body        string   `json:"body,omitempty"`
	MailFrom    string   `json:"mail_from,omitempty"`
	MailTo      []string `json:"mail_to,omitempty"`
	MailSubject string   `json:"mail_subject,omitempty"`
}

// ConnectionUser is a trigger or a source that uses a connection.
type ConnectionUser struct {
	// Name is KIND/APP/NAME.
	Name string `json:"name"`
	// Group names its consumer group, durable consumer or replication slot.
	Group string `json:"group,omitempty"`
	// Lag counts the events on the server that are not acknowledged.
	Lag uint64 `json:"lag"`
	// RetainedBytes is the write-ahead log that a replication slot holds back.
	RetainedBytes uint64 `json:"retained_bytes,omitempty"`
	// Disabled means that the trigger is disabled.
	Disabled bool `json:"disabled,omitempty"`
	// Error is the first of Problems, as one line.
	Error string `json:"error,omitempty"`
	// Problems are current. Incidents, such as gaps, have happened and stay until they are cleared.
	Problems  []ConnectionProblem `json:"problems,omitempty"`
	Incidents []ConnectionProblem `json:"incidents,omitempty"`
}

// ConnectionProblem is a failure of a [ConnectionUser].
type ConnectionProblem struct {
	// Nodes names the nodes that report it, if it is theirs.
	Nodes  []string `json:"nodes,omitempty"`
	Text   string   `json:"text"`
	Remedy string   `json:"remedy,omitempty"`
	// Time is set for an incident.
	Time time.Time `json:"time,omitzero"`
}

// ConnectionTest is an event to send once to an HTTP or SMTP connection.
type ConnectionTest struct {
	ContentType string            `json:"content_type,omitempty"`
	Attributes  map[string]string `json:"attributes,omitempty"`
	Data        []byte            `json:"data,omitempty"`
}

// ConnectionTestResult is the outcome of a [ConnectionTest].
type ConnectionTestResult struct {
	// Error is empty if the server accepted the event.
	Error string `json:"error,omitempty"`
}

// Domain is a host name that belongs to an app.
type Domain struct {
	Name   string   `json:"name"`
	App    string   `json:"app"`
	Routes []string `json:"routes,omitempty"`
	// Certificate is "none", "pending", "acme" or "imported".
	Certificate string    `json:"certificate" enum:"none,pending,acme,imported"`
	Issuer      string    `json:"issuer,omitempty"`
	Expires     time.Time `json:"expires,omitzero"`
	// NextOrder is the time of the next ACME renewal or retry.
	NextOrder time.Time `json:"next_order,omitzero"`
	// Problem is set if the certificate needs attention.
	Problem string `json:"problem,omitempty"`
}

// DomainRequest assigns a domain to an app.
type DomainRequest struct {
	App string `json:"app"`
}

// CertificateRequest imports a certificate chain and its private key, both in PEM.
type CertificateRequest struct {
	// Chain has the leaf first.
	Chain string `json:"chain"`
	// Key is never returned by the API.
	Key string `json:"key"`
}

// AppSpec is what an app should consist of. A release removes the functions and triggers
// that it leaves out, unless Only is set. It never removes a source.
type AppSpec struct {
	// Only limits the release to one function, its triggers and the sources that they use.
	Only string `json:"only,omitempty"`
	// Prune removes that function's other triggers.
	Prune     bool                   `json:"prune,omitempty"`
	Functions map[string]AppFunction `json:"functions,omitempty"`
	// Triggers may use sources that are not listed. Those keep their settings, or get the defaults.
	Triggers map[string]TriggerSpec `json:"triggers,omitempty"`
	// Sources are keyed by KIND/NAME.
	Sources map[string]AppSource `json:"sources,omitempty"`
	// Connections defines those to Kafka, NATS and PostgreSQL. One without a URL only has to exist.
	Connections map[string]ConnectionSpec `json:"connections,omitempty"`
	// Secrets names those that must exist, besides the ones that functions and connections name.
	Secrets []string `json:"secrets,omitempty"`
	// Force plans a new version of every function.
	Force bool `json:"force,omitempty"`
	// FailOn is a threshold as in [AdvisoryPolicy], for the functions that get no new version.
	FailOn string `json:"fail_on,omitempty"`
}

// AppFunction is a function of an [AppSpec].
type AppFunction struct {
	FunctionSpec
	// Version is the staged version that the plan has asked for. It is 0 in the request for that plan.
	Version uint64 `json:"version,omitempty"`
}

// AppSource is a source of an [AppSpec].
type AppSource struct {
	SourceSpec
	// Given names the settings to apply with [AppSpec.Only], as in covey.yaml. The others keep their values.
	Given []string `json:"given,omitempty"`
}

// Plan lists what a release changes.
type Plan struct {
	App   string     `json:"app"`
	Steps []PlanStep `json:"steps"`
	// Base identifies the state to which the steps apply.
	Base     string   `json:"base"`
	Warnings []string `json:"warnings,omitempty"`
	// Versions holds the live version of each function afterwards, if it exists yet.
	Versions map[string]uint64 `json:"versions,omitempty"`
	// Restores is the release that a rollback returns to.
	Restores uint64 `json:"restores,omitempty"`
	// Release is the app's current release once the plan is committed, and 0 before.
	Release uint64 `json:"release,omitempty"`
}

// PlanStep changes one part of an app.
type PlanStep struct {
	Action string `json:"action" enum:"new,changed,removed,paused"`
	// Kind is function, trigger, connection, domain or a kind of source.
	Kind    string   `json:"kind"`
	Name    string   `json:"name"`
	Changes []Change `json:"changes,omitempty"`
	// Deletes describes the data that the step deletes, which needs a confirmation.
	Deletes string `json:"deletes,omitempty"`
	// Text describes the step in one line.
	Text string `json:"text"`
}

// ReleaseRequest commits a plan.
type ReleaseRequest struct {
	AppSpec
	// Base is that of the [Plan]. The request fails with 409 if the app has changed since.
	Base string `json:"base"`
	// Confirmed lists, as KIND/NAME, the steps that may delete data.
	Confirmed []string `json:"confirmed,omitempty"`
	// Commit is the Git commit, for display.
	Commit string `json:"commit,omitempty"`
	// NoCheck moves the traffic at once, without starting instances for it first.
	NoCheck bool `json:"no_check,omitempty"`
}

// Release is what was live in an app after a deploy or a rollback.
type Release struct {
	App     string    `json:"app"`
	Number  uint64    `json:"release"`
	Created time.Time `json:"created"`
	// By describes the token that made it.
	By     string `json:"by,omitempty"`
	Commit string `json:"commit,omitempty"`
	// Restores is the release that it returned to, if it is a rollback.
	Restores uint64            `json:"restores,omitempty"`
	Changes  []string          `json:"changes"`
	Versions map[string]uint64 `json:"versions,omitempty"`
	Triggers []string          `json:"triggers,omitempty"`
}

// AppRollback returns an app to an earlier release.
type AppRollback struct {
	// To is the release. The default is the one before the current one.
	To uint64 `json:"to,omitempty"`
	// DryRun only returns the plan.
	DryRun bool `json:"dry_run,omitempty"`
	// Base, if set, is that of the plan.
	Base string `json:"base,omitempty"`
	// NoCheck skips the start of the release's versions.
	NoCheck bool `json:"no_check,omitempty"`
}
