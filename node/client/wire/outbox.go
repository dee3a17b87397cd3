package wire

// OutboxPrefix begins the ID of each call that is submitted in a transaction.
const OutboxPrefix = "tx-"

// OutboxOptions is the JSON in the column options of an outbox, whose table `covey outbox migration` prints.
type OutboxOptions struct {
	CallOptions
	// ContentType is that of the payload. The default is "application/json".
	ContentType string `json:"content_type,omitempty"`
	// Attributes is metadata for the call.
	Attributes map[string]string `json:"attributes,omitempty"`
	// Trace is a W3C traceparent.
	Trace string `json:"trace,omitempty"`
	// Parent is the task or function whose handler has submitted the call, and Depth is that handler's depth.
	Parent string `json:"parent,omitempty"`
	Depth  uint8  `json:"depth,omitempty"`
}
