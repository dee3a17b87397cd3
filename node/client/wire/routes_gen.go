// Code generated from the routes below node/api by make generate. DO NOT EDIT.

package wire

import "time"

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
