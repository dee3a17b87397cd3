module github.com/covey-dev/covey/plugins/sdk/go

go 1.26.0

require (
	github.com/covey-dev/covey/node/client v0.4.0
	github.com/covey-dev/covey/plugins/frame v0.4.0
	github.com/google/go-cmp v0.7.0
)

require github.com/oklog/ulid/v2 v2.1.2 // indirect
