package cli

import (
	"fmt"
	"testing"
)

// forwarder is an app whose trigger, with a name and a kind of event, forwards from a topic to a queue.
const forwarder = plainOther + "triggers: {%s: {topic: money, to: queue/books, pattern: {detail: {kind: [%s]}}}}"

func TestPauseOutlastsReleasesAndKeepsItsBacklog(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(ExitOK, s.deploy(fmt.Sprintf(forwarder, "old", "sale")), "")
	s.want(ExitOK, "trigger pause old", "")
	s.want(ExitOK, s.deploy(fmt.Sprintf(forwarder, "new", "sale"))+" --yes", "trigger new stays paused")
	s.want(ExitOK, s.deploy(fmt.Sprintf(forwarder, "new", "refund")), "trigger new stays paused")
	s.want(ExitOK, `stream publish topic/money -d {"kind":"refund"}`, "")
	s.await("queue backlog", `trigger/new +1 `)
	s.want(ExitOK, "rollback --app shop --no-check", "trigger new stays paused")
	s.await("status", "triggers are paused: shop/new")

	s.want(ExitOK, "trigger resume new", "")
	s.await("queue peek books", "refund") // which the pattern no longer selects
	s.want(ExitOK, "rollback --app shop --no-check --to 3", "")
	s.want(ExitOK, "trigger list", "queue/books +no")
}

func TestBucketEventMatchesRulesForS3OnABus(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(ExitOK, s.deploy(plainOther+`triggers:
  out: {bucket: photos, to: bus/all}
  rule: {bus: all, to: queue/new, pattern: {source: [aws.s3], detail-type: [Object Created]}}`), "")
	s.want(ExitOK, "bucket copy "+s.dir+"/covey.yaml photos:cat", "")
	s.await("queue peek new", `"key":"cat"`)
}
