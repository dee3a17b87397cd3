package lambda

import _ "embed"

// File names of the fallback runtime interface clients, used when a package lacks
// AWS's.
const (
	pythonClient = "covey_lambda.py"
	nodeClient   = "covey-lambda.cjs"
)

var (
	//go:embed client/covey_lambda.py
	pythonSource string
	//go:embed client/covey-lambda.cjs
	nodeSource string
)
