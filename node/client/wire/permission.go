package wire

// Suggestion holds the lists that cover what a function was seen to do.
type Suggestion struct {
	Permissions []string `json:"permissions"`
	// Network is empty if it cannot be determined.
	Network []string `json:"network,omitempty"`
	// Denied is the part of both lists that the function tried without being allowed to.
	Denied []string `json:"denied,omitempty"`
	// Unused is the part of the live version's lists that the function never needed.
	Unused   []string `json:"unused,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// Grant lets the functions of the app To list some resources of App.
type Grant struct {
	App         string   `json:"app,omitempty"`
	To          string   `json:"to,omitempty"`
	Permissions []string `json:"permissions"`
}
