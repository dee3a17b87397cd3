package s3

import (
	"errors"
	"net/http"
	"regexp"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/backoff"
)

// engineKey matches what workerd writes in its cluster mode. Even to serve reads, it must write an instance's lease,
// its claim to a database, and a snapshot whenever it opens one. Only the log, which is the submatch, holds new data.
var engineKey = regexp.MustCompile(`(?:^|/)v1/(?:nodes/[0-9a-f]+\.(?:json|probe)|do/[\w-]+/[0-9a-f]{64}/(?:leader\.json|snapshot/\w+/\w+|(log/\w+/\w+)))$`)

// logRefusalDelay is how long a quota's refusal of the log takes. The engine then opens the database again, with
// another snapshot, and deletes the older ones only once it has been open for a second or two. Quick refusals would
// pile up snapshots until none fits, and the database would never open again.
const logRefusalDelay = 3 * time.Second

// run runs an operation, and sees to it that workerd's databases stay readable at the quota. See docs/internals/platforms.md.
func (c *call) run(operation func(*call) error) error {
	if c.r.Method == http.MethodGet {
		return operation(c)
	}
	match := engineKey.FindStringSubmatch(c.key)
	if match != nil && match[1] == "" {
		c.r = c.r.WithContext(events.AsUpkeep(c.ctx()))
	}
	err := operation(c)
	if match != nil && match[1] != "" && errors.Is(err, events.ErrQuota) {
		backoff.Sleep(c.ctx(), logRefusalDelay)
	}
	return err
}
