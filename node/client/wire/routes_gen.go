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
	// Paused means that the trigger is paused.
	Paused bool `json:"paused,omitempty"`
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

// ReleaseRequest commits a plan.
type ReleaseRequest struct {
	AppSpec
	// Base is that of the [Plan]. The request fails with 409 if the app has changed since.
	Base string `json:"base"`
	// Confirmed lists, as KIND/NAME, the steps that may delete data or overwrite something.
	Confirmed []string `json:"confirmed,omitempty"`
	// Commit is the Git commit, for display.
	Commit string `json:"commit,omitempty"`
	// NoCheck moves the traffic at once, without starting instances for it first.
	NoCheck bool `json:"no_check,omitempty"`
}

// Release is what was live in an app after a change to its live versions or its triggers.
type Release struct {
	App     string    `json:"app"`
	Number  uint64    `json:"release"`
	Created time.Time `json:"created"`
	// By describes the token that made it.
	By     string `json:"by,omitempty"`
	Commit string `json:"commit,omitempty"`
	// Restores is the release that it returned to, if it is a rollback.
	Restores uint64 `json:"restores,omitempty"`
	// Canaries describes the functions whose calls were split, as in "3 (10% to 4)".
	Canaries map[string]string `json:"canaries,omitempty"`
	Changes  []string          `json:"changes"`
	Versions map[string]uint64 `json:"versions,omitempty"`
	Triggers []string          `json:"triggers,omitempty"`
}

// AppRollback returns an app to an earlier release.
type AppRollback struct {
	// To is the release. The default is the newest earlier one that has not been rolled back.
	To uint64 `json:"to,omitempty"`
	// DryRun only returns the plan.
	DryRun bool `json:"dry_run,omitempty"`
	// Base, if set, is that of the plan.
	Base string `json:"base,omitempty"`
	// NoCheck skips the start of the release's versions.
	NoCheck bool `json:"no_check,omitempty"`
}
