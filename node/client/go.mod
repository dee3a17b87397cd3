module github.com/covey-dev/covey/node/client

go 1.26.0

require (
	github.com/oklog/ulid/v2 v2.1.2
	go.uber.org/goleak v1.3.0
)
