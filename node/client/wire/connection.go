package wire

import "time"

// ConnectionSpec says how to reach a Kafka, NATS or PostgreSQL server. It holds no secret values.
type ConnectionSpec struct {
	// URL is ENGINE[+tls]://[USER@]HOST[:PORT][,HOST…][/DATABASE][?OPTIONS].
	URL string `json:"url"`
	// PasswordSecret names the app's secret that holds the password, or a NATS token or credentials file.
	PasswordSecret string `json:"password_secret,omitempty"`
	// CA replaces the machine's CAs. It is PEM, like Certificate and the value of KeySecret.
	CA          string `json:"ca,omitempty"`
	Certificate string `json:"certificate,omitempty"`
	KeySecret   string `json:"key_secret,omitempty"`
}

// Connection is a server outside the cluster, as the answering node has last seen it.
type Connection struct {
	App  string `json:"app"`
	Name string `json:"name"`
	ConnectionSpec
	// Checked is false if the server has neither answered nor failed yet.
	Checked bool      `json:"checked"`
	Error   string    `json:"error,omitempty"`
	Feeds   []Feed    `json:"feeds,omitempty"`
	Updated time.Time `json:"updated"`
}

// Feed is a trigger or a source that uses a connection.
type Feed struct {
	// Name is KIND/APP/NAME.
	Name string `json:"name"`
	// Group names its consumer group, durable consumer or replication slot.
	Group string `json:"group"`
	// Lag counts the events that are not acknowledged.
	Lag uint64 `json:"lag"`
	// RetainedBytes is the write-ahead log that a replication slot holds back.
	RetainedBytes uint64 `json:"retained_bytes,omitempty"`
	Error         string `json:"error,omitempty"`
}
