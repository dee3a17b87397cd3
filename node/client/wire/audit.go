package wire

import "time"

const (
	// Anonymous is the actor of a request without valid credentials.
	Anonymous = "anonymous"
	// MaxAuditPage is the largest number of audit records in one response.
	MaxAuditPage = 1000
)

// AuditRecord says who did or attempted what.
type AuditRecord struct {
	Seq  uint64    `json:"seq"`
	Time time.Time `json:"time"`
	// Actor is the id of a token or access key, a function's "app/name:version", "local" for a
	// node's own token, "covey" for the cluster itself, or [Anonymous].
	Actor            string `json:"actor"`
	ActorDescription string `json:"actor_description,omitempty"`
	Address          string `json:"address,omitempty"`
	RequestID        string `json:"request_id,omitempty"`
	// Unverified means that the record is only the word of Node, which was not a voter.
	Unverified bool `json:"unverified,omitempty"`
	// Node is the ID of the node that the request came through. NodeName is its current or last name, unless another node has that too.
	Node     string `json:"node,omitempty"`
	NodeName string `json:"node_name,omitempty"`
	Action   string `json:"action"`
	// App is empty for an object that belongs to the cluster.
	App    string `json:"app,omitempty"`
	Object string `json:"object"`
	Detail string `json:"detail,omitempty"`
	// Outcome is "ok", "refused", "denied" or "failed". Reason explains the last three.
	Outcome string `json:"outcome" enum:"ok,refused,denied,failed"`
	Reason  string `json:"reason,omitempty"`
	// Suppressed counts the earlier records of this actor that a rate limit dropped.
	Suppressed uint64 `json:"suppressed,omitempty"`
}

// AuditRecords is a page of the audit log, newest first.
type AuditRecords struct {
	Items []AuditRecord `json:"items"`
	// More reports that older records match too.
	More bool `json:"more"`
}

// AuditQuery selects audit records. A zero field matches everything.
type AuditQuery struct {
	// Actor is an id or a token's description. Object is KIND or KIND/NAME.
	App, Actor, Object, Outcome string
	Since, Until                time.Time
	// Text is what a record must contain, in any case. It may name an object as APP/NAME.
	Text string
	// Before selects smaller sequence numbers.
	Before uint64
	Limit  int
}
