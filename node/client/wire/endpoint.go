package wire

import "time"

// EndpointSpec holds the settings of an HTTP or SMTP endpoint. Body and the mail fields
// are templates with placeholders such as {{data.total}}.
type EndpointSpec struct {
	// URL and Header are stored sealed, and no response contains them.
	URL    string            `json:"url,omitempty"`
	Header map[string]string `json:"header,omitempty"`
	// Method is POST if empty.
	Method      string `json:"method,omitempty" enum:"POST,PUT,PATCH"`
	ContentType string `json:"content_type,omitempty"`
	// Body is the event's payload if empty.
	Body        string   `json:"body,omitempty"`
	MailFrom    string   `json:"mail_from,omitempty"`
	MailTo      []string `json:"mail_to,omitempty"`
	MailSubject string   `json:"mail_subject,omitempty"`
}

// Endpoint is a server outside the cluster that receives events.
type Endpoint struct {
	App  string `json:"app"`
	Name string `json:"name"`
	// Server is the scheme and host of the URL.
	Server      string   `json:"server"`
	HeaderNames []string `json:"header_names,omitempty"`
	EndpointSpec
	Updated time.Time `json:"updated"`
}

// EndpointTest is an event to send to an endpoint once.
type EndpointTest struct {
	ContentType string            `json:"content_type,omitempty"`
	Attributes  map[string]string `json:"attributes,omitempty"`
	Data        []byte            `json:"data,omitempty"`
}

// EndpointTestResult is the outcome of an [EndpointTest].
type EndpointTestResult struct {
	// Error is empty if the server accepted the event.
	Error string `json:"error,omitempty"`
}
