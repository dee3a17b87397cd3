package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/ops/backup"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestScheduleOutlastsDeploysARestoreAndItsFunction(t *testing.T) {
	t.Parallel()
	c, ctx := nodetest.Start(t, 1), t.Context()
	s, n := &tenant{Client: c.Client(), t: t, cluster: c}, c.Nodes[0]
	defer func() { s.Close() }()
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	spec := wire.ScheduleSpec{Key: "https://acme.example/?a=b&c", Cron: "rate(1 second)", Body: []byte(`"secret"`), Group: "acme", Unique: "acme"}
	stored, err := s.PutSchedule(ctx, "default", "echo", spec)
	s.must(err)
	_, err = s.PutSchedule(ctx, "default", "missing", spec)
	s.fails(err, "missing")
	_, err = s.PutSchedule(ctx, "default", "echo", wire.ScheduleSpec{Key: "tried", Cron: "@daily", Zone: "Berlin", DryRun: true})
	s.fails(err, "time zone")
	_, err = s.PutSchedule(ctx, "default", "echo", wire.ScheduleSpec{Key: "tried", Cron: "@daily", DryRun: true})
	s.must(err)

	// awaitRun waits for a run after the last one seen, and returns why that has submitted no call.
	last := stored.Next.Add(-time.Second)
	awaitRun := func() (problem string) {
		t.Helper()
		testenv.Eventually(t, "the schedule runs", func() error {
			page, err := s.AppSchedules(ctx, "default", "", 0)
			if err != nil || len(page.Items) != 1 || !page.Items[0].Last.After(last) {
				return errors.Join(err, fmt.Errorf("the app has %+v", page))
			}
			last, problem = page.Items[0].Last, page.Items[0].Problem
			return nil
		})
		return problem
	}
	awaitRun()
	counts, err := s.WaitGroup(ctx, "default", "acme")
	if s.must(err); counts.Succeeded == 0 || counts.Failed > 0 {
		t.Errorf("its calls are %+v", counts)
	}

	// A token that may only read does not see the payload.
	token, err := s.CreateToken(ctx, wire.TokenRequest{App: "default", Scopes: []string{"read"}})
	s.must(err)
	admin := c.Token
	c.Token = token.Secret
	reader := c.Client()
	defer reader.Close()
	c.Token = admin
	page, err := reader.AppSchedules(ctx, "default", "", 0)
	if s.must(err); page.Total != 1 || page.Items[0].Key != spec.Key || page.Items[0].Body != nil {
		t.Errorf("a reader sees %+v", page)
	}
	_, err = reader.Schedules(ctx, "default", "echo", "", 0)
	if deleted := reader.DeleteSchedule(ctx, "default", "echo", spec.Key); !errors.Is(err, client.ErrDenied) || !errors.Is(deleted, client.ErrDenied) {
		t.Errorf("a reader's list and deletion return %v and %v", err, deleted)
	}

	deploy(t, c, "echo", "echo", wire.FunctionSpec{Description: "changed"})
	var saved bytes.Buffer
	s.must(s.BackupWithoutSecrets(ctx, &saved))
	n.Stop()
	s.Close()
	last = time.Now()
	n.Config.DataDir = t.TempDir()
	restored, err := node.Restore(ctx, n.Config, &saved, backup.RestoreOptions{})
	s.must(err)
	c.Token = restored.AdminToken
	n.Start()
	s.Client = c.Client()
	if problem := awaitRun(); problem != "" {
		t.Errorf("after the restore: %s", problem)
	}

	s.must(s.DeleteFunction(ctx, "default", "echo"))
	testenv.Until(t, "a run finds no function", func() bool { return strings.Contains(awaitRun(), "echo") })
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	testenv.Until(t, "a run finds the new function", func() bool { return awaitRun() == "" })

	s.must(s.DeleteApp(ctx, "default"))
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	if page, err := s.Schedules(ctx, "default", "echo", "", 0); err != nil || len(page.Items) > 0 {
		t.Errorf("a later app of the same name has %+v, %v", page, err)
	}
}
