package wire

import "time"

// HeaderWarning qualifies a success. It names the nodes that have yet to apply a write, or what
// the restore of a backup would lose.
const HeaderWarning = "Covey-Warning"

// Secret describes a secret, without its value.
type Secret struct {
	App     string    `json:"app"`
	Name    string    `json:"name"`
	Updated time.Time `json:"updated"`
	// UsedBy lists the functions with an alias whose version names the secret.
	UsedBy []string `json:"used_by,omitempty"`
}

// SecretValue sets a secret.
type SecretValue struct {
	// Value has 1 byte to 32 KiB. JSON carries it in base64.
	Value []byte `json:"value"`
}

// Rotation is the result of rotating the sealing key.
type Rotation struct {
	// Resealed counts the values that were sealed with the new key.
	Resealed int `json:"resealed"`
}
