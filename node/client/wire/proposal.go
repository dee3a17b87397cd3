package wire

// ProposedSetting is a value that a function needs, judging by its files or by its start.
type ProposedSetting struct {
	// Name is a key of covey.yaml, such as "memory". A variable is "env.NAME".
	Name string `json:"name"`
	// Value is written as in covey.yaml, without quotes.
	Value  string `json:"value"`
	Reason string `json:"reason"`
}
