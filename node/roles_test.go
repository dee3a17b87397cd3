package node_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// openToMembers lists the calls that a stolen non-voter can make. Review docs/threat-model.md before adding one.
const openToMembers = `ControlService/Propose ControlService/ReadIndex ControlService/Follow ControlService/Sign ControlService/Check ControlService/Hello
	Events/Commit Events/Lease Events/Renew Events/Read Events/Get Events/EndTurn Events/Range Events/Inspect Events/Browse Events/Cancel Events/Blobs
	Events/CountGroup Events/Referrers Copies/Copy Blobs/Copy Blobs/Find Blobs/Get Blobs/Has Blobs/List Census Verify Applied Progress Sighting GossipKey CA
	Status Diagnose Traffic Usage History Explain Access Outliers Logs Requests Consumers Stopping TakeOver Backfills WebSocket PassOn Preparations
	Events/Survey Events/ListGroups Attempts Depths Open Export FunctionRoot SignServer DayKey MatchV2 LostDatabases`

// thief makes calls to a voter with the credentials of a standby.
type thief struct {
	*testing.T
	own, voter *cluster.Cluster
}

// call sends one message and returns the first reply.
func (t thief) call(method string, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	conn, err := t.own.Conn(ctx, t.voter.ID())
	if err != nil {
		return nil, err
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err != nil {
		return nil, err
	}
	_, _ = stream.SendMsg(wrapperspb.Bytes(request)), stream.CloseSend() // RecvMsg reports the status
	var reply wrapperspb.BytesValue
	err = stream.RecvMsg(&reply)
	return reply.GetValue(), err
}

func (t thief) ask(name string, request any) ([]byte, error) {
	text, err := json.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	return t.call("/covey.query."+name+"/Ask", text)
}

func (t thief) propose(cmd *clusterpb.Command) error {
	conn, err := t.own.Conn(t.Context(), t.voter.ID())
	if err != nil {
		t.Fatal(err)
	}
	_, err = clusterpb.NewControlServiceClient(conn).Propose(t.Context(), &clusterpb.ProposeRequest{Command: cmd})
	return err
}

func denied(err error) bool { return status.Code(err) == codes.PermissionDenied }

func TestNonVoterGetsOnlyWhatItsRoleAllows(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2, func(cfg *node.Config) { cfg.Labels = map[string]string{"name": cfg.Name} })
	cl := c.Client(c.Nodes[1]) // every write is forwarded
	defer cl.Close()
	for _, name := range []string{"MINE", "LENT", "THEIRS", "HOOK", "UNUSED"} {
		if err := cl.PutSecret(t.Context(), "default", name, []byte("value of "+name)); err != nil {
			t.Fatal(err)
		}
	}
	on := func(name, env string, secrets ...string) wire.FunctionSpec {
		return wire.FunctionSpec{NodeSelector: map[string]string{"name": name}, Secrets: secrets, Env: map[string]string{"FOR": env}}
	}
	echo := filepath.Join(functions, "echo")
	nodetest.Deploy(t, cl, "mine", echo, on("node-1", "theirs"))
	mine := nodetest.Deploy(t, cl, "mine", echo, on("node-2", "mine", "MINE"))
	checked := on("node-2", "mine", "MINE", "LENT") // the start check needs the secret before the commit
	checked.Artifacts = mine.Spec.Artifacts
	if _, err := cl.Deploy(t.Context(), "default", "mine", wire.DeployRequest{FunctionSpec: checked}); err != nil {
		t.Fatal(err)
	}
	nodetest.Deploy(t, cl, "theirs", echo, on("node-1", "theirs", "THEIRS", "HOOK"))
	hook := wire.TriggerSpec{Function: "theirs", Route: "POST /hook", Webhook: "github", WebhookSecret: []string{"HOOK"}}
	if _, err := cl.PutTrigger(t.Context(), "default", "hook", hook, 0); err != nil {
		t.Fatal(err)
	}
	newKey(t, c, c.Nodes[1])
	if _, err := cl.PutSource(t.Context(), "default", "queue", "operators", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	for name, attack := range map[string]func(thief){
		"calls": thief.callEverything, "protocols": thief.speakEveryProtocol, "commands": thief.proposeEverything, "keys": thief.openEverything,
	} {
		t.Run(name, func(t *testing.T) { attack(thief{t, c.Nodes[1].Cluster(), c.Nodes[0].Cluster()}) })
	}
	if _, err := cl.Invoke(t.Context(), &client.Call{Function: "mine", Body: []byte("{}")}); err != nil {
		t.Errorf("the non-voter cannot run its own function: %v", err)
	}
}

func (t thief) callEverything() {
	open := strings.Fields(openToMembers)
	for method, role := range t.voter.Calls() {
		name := strings.TrimSuffix(method[strings.LastIndex(method, ".")+1:], "/Ask")
		if listed := slices.Contains(open, name); listed != (role == query.Member) {
			t.Errorf("%s requires role %d, but openToMembers says %t", method, role, listed)
		} else if !listed {
			if _, err := t.call(method, nil); !denied(err) {
				t.Errorf("%s: %v, want a denial", method, err)
			}
		}
	}
}

// raftStream dials Raft's protocol as the thief.
type raftStream struct {
	net.Listener
	dial func() (net.Conn, error)
}

func (s raftStream) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) { return s.dial() }

func (t thief) speakEveryProtocol() {
	for proto, policy := range t.voter.Protocols() {
		dial := func() (net.Conn, error) { return t.own.Dial(t.Context(), t.voter.ID(), proto) }
		switch {
		case policy == peernet.AnyPeer:
		case strings.HasPrefix(proto, "covey-raft-"):
			t.poseAsLeader(proto, dial)
		case strings.HasPrefix(proto, "covey-query-"):
			for _, request := range []string{`{"Disk":true}`, `{"Release":"` + string(t.voter.ID()) + `"}`} {
				if reply := t.exchange(dial, request+"\n"); !strings.Contains(reply, "not a voter") {
					t.Errorf("%s to %s: %s, want a denial", request, proto, reply)
				}
			}
		case proto == "covey-api":
			if reply := t.exchange(dial, "POST /v1/tokens HTTP/1.0\r\n\r\n"); !strings.Contains(reply, " 401 ") {
				t.Errorf("a forwarded request without a token: %s", reply)
			}
		case !slices.Contains([]string{"covey-rpc", "covey-ping", "covey-relay", "covey-invoke", "covey-sibling", "covey-stat-control", "covey-stat-events"}, proto):
			t.Errorf("nothing tests what a non-voter can do with %s", proto)
		}
	}
}

func (t thief) exchange(dial func() (net.Conn, error), request string) string {
	conn, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, request) // the reply shows a failure
	reply, _ := io.ReadAll(conn)
	return string(reply)
}

func (t thief) poseAsLeader(proto string, dial func() (net.Conn, error)) {
	l, err := net.Listen("tcp", loopback.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	transport := raft.NewNetworkTransport(raftStream{l, dial}, 1, testenv.Timeout, io.Discard)
	defer transport.Close()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.own.ID()), Addr: []byte(t.own.PeerAddress())}
	for name, err := range map[string]error{
		"AppendEntries": transport.AppendEntries("", "voter", &raft.AppendEntriesRequest{RPCHeader: header, Term: 1 << 40}, new(raft.AppendEntriesResponse)),
		"RequestVote":   transport.RequestVote("", "voter", &raft.RequestVoteRequest{RPCHeader: header, Term: 1 << 41, LeadershipTransfer: true}, new(raft.RequestVoteResponse)),
		"TimeoutNow":    transport.TimeoutNow("", "voter", &raft.TimeoutNowRequest{RPCHeader: header}, new(raft.TimeoutNowResponse)),
	} {
		if err == nil {
			t.Errorf("%s accepted %s", proto, name)
		}
	}
}

func (t thief) proposeEverything() {
	self, other, caller := string(t.own.ID()), string(t.voter.ID()), &clusterpb.Actor{Id: "someone", Admin: true}
	as := func(cmd *clusterpb.Command) *clusterpb.Command { cmd.Actor = caller; return cmd }
	refused := []*clusterpb.Command{
		{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{Id: other}}}},
		{Op: &clusterpb.Command_RecordUsage{RecordUsage: &clusterpb.RecordUsage{Node: other}}},
		{Op: &clusterpb.Command_RemoveMember{RemoveMember: &clusterpb.RemoveMember{Id: other}}},
		{Op: &clusterpb.Command_SetEventsVoter{SetEventsVoter: &clusterpb.SetEventsVoter{Id: self, Votes: true}}},
		{Op: &clusterpb.Command_RecordUsage{RecordUsage: &clusterpb.RecordUsage{Node: self, Seq: 1, HourUnixMs: 3_600_000 << 20}}},
		state.Put(&clusterpb.Backups{ClusterId: string(t.own.ClusterID()), Schedule: &clusterpb.BackupSchedule{Node: self}}),
		as(state.Put(&clusterpb.Source{Kind: "table", App: "default", Name: "t"})),
		as(state.Put(&clusterpb.Source{Kind: "queue", App: "default", Name: "q", Connection: "kafka", CreatedByFunction: true})),
		as(state.Put(&clusterpb.Source{Kind: "queue", App: "default", Name: "operators", CreatedByFunction: true})),
		as(state.Delete(&clusterpb.Source{Kind: "queue", App: "default", Name: "operators"})),
		as(state.Put(&clusterpb.Source{Kind: "bucket", App: "default", Name: "b", CreatedByFunction: true})),
	}
	ops := (&clusterpb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range ops.Len() {
		if cmd := as(&clusterpb.Command{}); ops.Get(i).Name() != "record_audit" && ops.Get(i).Name() != "touch_tokens" {
			cmd.ProtoReflect().Mutable(ops.Get(i))
			refused = append(refused, cmd)
		}
	}
	kinds := (&clusterpb.Resource{}).ProtoReflect().Descriptor().Fields()
	for i := range kinds.Len() {
		r := &clusterpb.Resource{}
		r.ProtoReflect().Mutable(kinds.Get(i))
		refused = append(refused, as(&clusterpb.Command{Op: &clusterpb.Command_Put{Put: &clusterpb.Put{Resource: r}}}),
			as(&clusterpb.Command{Op: &clusterpb.Command_Delete{Delete: &clusterpb.Delete{Resource: r}}}))
	}
	for _, cmd := range refused {
		if err := t.propose(cmd); !denied(err) {
			t.Errorf("%v: %v, want a denial", cmd, err)
		}
	}

	// Applying either of these would halt every node.
	touch := &clusterpb.Command{Op: &clusterpb.Command_TouchTokens{TouchTokens: &clusterpb.TouchTokens{}}}
	tooNew, unknown := proto.CloneOf(touch), proto.CloneOf(touch)
	tooNew.Op = &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{Id: self, Network: 99}}}
	unknown.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 9999, protowire.VarintType), 1))
	if t.propose(tooNew) == nil || t.propose(unknown) == nil || t.voter.Group().Halted() != nil {
		t.Errorf("the leader took a command that it cannot apply: %v", t.voter.Group().Halted())
	}

	forged := &clusterpb.AuditRecord{Actor: caller, Node: other, Action: "forged", Outcome: state.AuditOK}
	relabeled := &clusterpb.Member{Id: self, Labels: map[string]string{"name": "node-1"}, Role: clusterpb.Role_ROLE_VOTER, EventsVoter: true}
	hidden := &clusterpb.Member{Id: self, Name: "\x1b[8m"}
	invented := &clusterpb.RecordUsage{Node: self, Boot: 1 << 40, Seq: 1, HourUnixMs: time.Now().Add(-time.Hour).Truncate(time.Hour).UnixMilli()}
	invented.Usage = []*clusterpb.Usage{{App: "invented", Function: "f", Invocations: 1}}
	if err := errors.Join(
		t.propose(&clusterpb.Command{Op: &clusterpb.Command_RecordUsage{RecordUsage: invented}}),
		t.propose(&clusterpb.Command{Node: other, Op: &clusterpb.Command_RecordAudit{RecordAudit: &clusterpb.RecordAudit{Records: []*clusterpb.AuditRecord{forged}}}}),
		t.propose(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: relabeled}}}),
		t.propose(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: hidden}}}),
	); err != nil {
		t.Fatal(err)
	}
	view := t.voter.View()
	if r := view.Audit(func(r *clusterpb.AuditRecord) bool { return r.GetAction() == "forged" }); len(r) != 1 || r[0].GetNode() != self || r[0].GetActor().GetAdmin() || !r[0].GetActor().GetUnverified() {
		t.Errorf("the forged record is stored as %v", r)
	}
	for span := range view.Usage(time.Unix(0, 0), time.Now(), "invented") {
		t.Errorf("the state has the usage %v", span.Usage)
	}
	if m := view.Member(t.own.ID()); m.Name == hidden.GetName() || m.Labels["name"] != "node-2" || m.Role == clusterpb.Role_ROLE_VOTER || m.EventsVoter {
		t.Errorf("the node has made itself %+v", m)
	}
	testenv.Eventually(t.T, "describe itself again", func() error {
		if len(t.voter.View().Member(t.own.ID()).Runtimes) == 0 {
			return errors.New("it has no runtimes")
		}
		return nil
	})
}

func (t thief) openEverything() {
	got := map[string]bool{}
	for _, s := range t.voter.View().SealedValues() {
		reply, err := t.ask("Open", map[string]any{"Name": s.GetName(), "Data": s.GetValue()})
		var opened struct{ Secret []byte }
		if err == nil && json.Unmarshal(reply, &opened) == nil {
			got[string(opened.Secret)] = true
		} else if !denied(err) {
			t.Errorf("open %s: %v", s.GetName(), err)
		}
	}
	if got, want := slices.Sorted(maps.Keys(got)), []string{"value of HOOK", "value of LENT", "value of MINE", `{"FOR":"mine"}`}; !slices.Equal(got, want) {
		t.Errorf("the non-voter opened %q, want %q", got, want)
	}
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := t.ask("Export", []string{key.Recipient().String()}); !denied(err) {
		t.Errorf("export the sealing key: %v, want a denial", err)
	}
	for _, token := range t.voter.View().Tokens() {
		reply, err := t.ask("DayKey", map[string]string{"ID": string(token.ID), "Day": time.Now().UTC().Format("20060102")})
		var got struct{ Key sigv4.Key }
		if err := errors.Join(err, json.Unmarshal(reply, &got)); err != nil || got.Key != (sigv4.Key{}) {
			t.Errorf("the key of %s, which no client has used: %s, %v", token.ID, reply, err)
		}
	}
	if t.own.KEK() != nil || t.own.Authority().CanSign() {
		t.Error("the non-voter has the cluster's keys")
	}
}

// rootOn returns a client with a node's local token.
func rootOn(t *testing.T, n *nodetest.Node) *client.Client {
	t.Helper()
	token, err := os.ReadFile(filepath.Join(n.Config.DataDir, node.LocalTokenFile))
	if err != nil {
		t.Fatal(err)
	}
	cfg := client.DefaultConfig()
	cfg.Token, cfg.Addresses = string(bytes.TrimSpace(token)), []string{n.APIAddr().String()}
	cl, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func TestVoterAuthorizesTheWritesThatANonVoterForwards(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	admin, root := c.Client(c.Nodes[1]), rootOn(t, c.Nodes[1])
	defer admin.Close()
	if err := root.PutSecret(t.Context(), "default", "A", []byte("a")); !errors.Is(err, client.ErrDenied) || !strings.Contains(err.Error(), "as root on node-1") {
		t.Errorf("root on a non-voter writes: %v", err)
	}
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := root.Backup(t.Context(), io.Discard, key.Recipient().String()); !errors.Is(err, client.ErrDenied) {
		t.Errorf("root on a non-voter exports the sealing key: %v", err)
	}
	_, err = admin.Backup(t.Context(), io.Discard, key.Recipient().String())
	if err := errors.Join(err, admin.PutSecret(t.Context(), "default", "B", []byte("b")), rootOn(t, c.Nodes[0]).PutSecret(t.Context(), "default", "C", []byte("c"))); err != nil {
		t.Fatal(err)
	}
	created, err := admin.CreateToken(t.Context(), wire.TokenRequest{Kind: wire.KindAWSKey, Scopes: []string{wire.ScopeDeploy}})
	if err != nil {
		t.Fatal(err)
	}
	for service, target := range map[string]string{"s3": "PUT /pictures", "sqs": "POST /?Action=CreateQueue&QueueName=jobs"} {
		method, path, _ := strings.Cut(target, " ")
		r, _ := http.NewRequestWithContext(t.Context(), method, "http://"+c.Nodes[1].APIAddr().String()+path, nil)
		r.Close = true
		sigv4test.Signer{ID: created.ID, Secret: created.Secret, Service: service, Hash: "body"}.Sign(r, nil)
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if body, _ := io.ReadAll(res.Body); res.Body.Close() != nil || res.StatusCode != http.StatusOK {
			t.Errorf("%s: %s: %s", target, res.Status, body)
		}
	}
	for object, name := range map[string]string{"bucket/pictures": "node-2", "queue/jobs": "node-2", "secret/B": "node-2", "secret/C": "node-1"} {
		found, err := root.Audit(t.Context(), wire.AuditQuery{Object: object})
		if err != nil || len(found.Items) != 1 || found.Items[0].NodeName != name || found.Items[0].Address != "127.0.0.1" {
			t.Errorf("the records of %s: %+v, %v; want one from 127.0.0.1 through %s", object, found, err, name)
		}
	}
	// Root can finish the deletion of its own machine, although that takes the vote away.
	awaitHealthy(t, c)
	if err := rootOn(t, c.Nodes[0]).RemoveNode(t.Context(), "node-1", false, nil); err != nil {
		t.Fatal(err)
	}
	if err := c.Nodes[0].AwaitExit(); !errors.Is(err, cluster.ErrRemoved) {
		t.Errorf("the deleted node ended with %v", err)
	}
}

func TestBarredNodeNeverVotes(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, func(cfg *node.Config) { cfg.NeverVote = cfg.Name == "node-2" })
	first, barred := c.Nodes[0], c.Add()
	cl := c.Client(barred)
	defer cl.Close()
	if err := cl.UpdateNode(t.Context(), "node-1", wire.NodeUpdate{NeverVote: new(true)}); !errors.Is(err, client.ErrConflict) {
		t.Errorf("bar the only node that may vote: %v", err)
	}
	third := c.Add()
	if err := cl.UpdateNode(t.Context(), "node-1", wire.NodeUpdate{NeverVote: new(true)}); err != nil {
		t.Fatal(err)
	}
	awaitStatus(t, cl, "move both votes", func(s *wire.Status) bool {
		view := barred.Cluster().View()
		return first.Cluster().KEK() == nil && view.Member(third.Cluster().ID()).EventsVoter && !view.Member(first.Cluster().ID()).EventsVoter &&
			!slices.ContainsFunc(s.Groups, func(g wire.GroupStatus) bool { return g.Leader != string(third.Cluster().ID()) || g.Voters != 1 })
	})
	if barred.Cluster().KEK() != nil {
		t.Error("the barred node has the cluster's keys")
	}
	for _, name := range []string{"node-1", "node-2"} {
		if err := cl.UpdateNode(t.Context(), name, wire.NodeUpdate{NeverVote: new(false)}); err != nil {
			t.Fatal(err)
		}
	}
	c.AwaitVoters(3)
	awaitStatus(t, cl, "report the flag", func(s *wire.Status) bool {
		return strings.Contains(strings.Join(s.Warnings, "\n"), "covey node update node-2 --never-vote")
	})
}
