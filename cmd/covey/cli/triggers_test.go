package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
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
	s.want(ExitOK, `topic publish money -d {"kind":"refund"}`, "")
	s.await("queue backlog", `trigger/new +1 `)
	s.want(ExitOK, "rollback --app shop --no-check", "trigger new stays paused")
	s.await("status", "triggers are paused: shop/new")

	s.want(ExitOK, "trigger resume new", "")
	s.await("queue peek books", "refund") // which the pattern no longer selects
	s.want(ExitOK, "rollback --app shop --no-check --to 3", "")
	s.want(ExitOK, "trigger list", "queue/books +no")
}

func TestStatusNamesDeadLettersAndItsRemedyWorks(t *testing.T) {
	t.Parallel()
	const app = "  pack: {folder: ./f, runtime: exec, command: run, triggers: {%s: {topic: money, attempts: 1}}}"
	s := newShop(t)
	deploy := func(trigger, script string) {
		s.must(os.WriteFile(filepath.Join(s.dir, "f", "run"), []byte("#!/bin/sh\n"+script), 0o755))
		s.want(ExitOK, s.deploy(fmt.Sprintf(app, trigger))+" --yes", "")
	}
	deploy("old", "exit 3")
	s.want(ExitOK, "topic publish money -d sale", "")
	s.await("status", `warning +trigger/old of app shop has dead letters \(1\)`)

	deploy("new", "exit 0")
	remedy := s.want(ExitOK, "status", "trigger/new of app shop.*`covey (dlq list.*?)`.*`covey (dlq redrive.*?)`")
	s.want(ExitOK, remedy[1], "exit status 3")
	s.want(ExitOK, remedy[2], "redriven: 1")
	if status := s.want(ExitOK, "status", "(?s).+")[0]; strings.Contains(status, "dead letters") {
		t.Errorf("the status still mentions dead letters:\n%s", status)
	}
}

func TestStatusLeadsFromOneFailedCallToARollbackAndARedrive(t *testing.T) {
	t.Parallel()
	const app = "  pack: {folder: ./f, runtime: exec, command: run, triggers: {in: {queue: orders, attempts: 1}}}"
	s := newShop(t)
	for _, script := range []string{"exit 0", "exit 3"} {
		s.must(os.WriteFile(filepath.Join(s.dir, "f", "run"), []byte("#!/bin/sh\n"+script), 0o755))
		s.want(ExitOK, s.deploy(app), "")
	}
	s.want(ExitOK, "queue send orders -d sale", "")
	s.await("status", "has dead letters")
	rollback := s.await("status", "warning +shop/pack:2 failed 1 of 1 calls.*`covey (rollback.*?)`")
	redrive := s.want(ExitOK, rollback[1], "`covey (dlq redrive.*?)`")
	s.want(ExitOK, redrive[1], "redriven: 1")
}

func TestBucketEventMatchesRulesForS3OnABus(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(ExitOK, s.deploy(plainOther+`triggers:
  out: {bucket: photos, to: bus/all}
  rule: {bus: all, to: queue/new, pattern: {source: [aws.s3], detail-type: [Object Created]}}`), "")
	s.want(ExitOK, "object copy "+s.dir+"/covey.yaml photos:cat", "")
	s.await("queue peek new", `"key":"cat"`)
}

func TestSendersCannotImitateABucketOnABus(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(ExitOK, s.deploy(plainOther+`triggers:
  photos: {bucket: photos, to: bus/first}
  sales: {topic: sales, to: bus/first}
  onward: {bus: first, to: bus/all}
  trusts: {bus: all, to: queue/real, pattern: {source: [aws.s3]}}
  doubts: {bus: all, to: queue/forged, pattern: {source: [sender-aws.s3]}}`), "")
	s.want(ExitOK, "topic publish sales -d fake --attribute source=aws.s3", "")
	s.want(ExitOK, "object copy "+s.dir+"/covey.yaml photos:cat", "")
	s.await("queue peek forged", "fake")
	s.await("queue peek real", `"key":"cat"`)
}

func TestCommandsSayWhatTheyDoNotChangeForExecutions(t *testing.T) {
	t.Parallel()
	const app = "  order: {folder: ./f, runtime: exec, durable: true, network: [%s], triggers: {in: {stream: sales}}}"
	s := newShop(t)
	s.want(ExitOK, s.deploy(fmt.Sprintf(app, "a.example.com")), "")
	s.want(ExitOK, s.deploy(fmt.Sprintf(app, "b.example.com")), "open executions of shop/order keep the old network")
	s.want(ExitOK, "function update order --no-check --set network=c.example.com", "keep the old network")
	remedy := s.want(ExitOK, "trigger replay in", "`covey (execution resume.*?)`")
	s.want(ExitOK, remedy[1], "")
}

func TestCommandsAskBeforeTheyOpenARoute(t *testing.T) {
	t.Parallel()
	const app = plainOther + "triggers: {admin: {route: '/admin/{page}', auth: %s, staticBucket: pages}}"
	s := newShop(t)
	asks := func(command string) {
		t.Helper()
		s.want(ExitUsage, command, "route admin, wh.* be public.*pass --yes")
		s.want(ExitOK, command+" --yes", "")
	}
	s.want(ExitOK, s.deploy(fmt.Sprintf(app, "private")), "")
	asks(s.deploy(fmt.Sprintf(app, "public")))
	s.want(ExitOK, s.deploy(fmt.Sprintf(app, "private")), "")
	asks("trigger create login --route /admin/login --auth public --set responseBody=hello")
	s.want(ExitOK, "trigger pause login", "")
	asks("trigger resume login")
	asks("rollback --app shop --no-check --to 2")
}
