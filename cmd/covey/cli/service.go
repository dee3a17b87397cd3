package cli

import (
	"context"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"github.com/coreos/go-systemd/v22/journal"

	"github.com/covey-dev/covey/node"
)

// isService reports whether systemd runs this process, and so keeps its output.
func isService(sess *session) bool {
	socket, _ := sess.env.LookupEnv("NOTIFY_SOCKET")
	logged, _ := journal.StdoutIsJournalStream() // false if that cannot be told
	return socket != "" || logged
}

// notifyReady lets `systemctl start` return. It first gives the node a few seconds to catch up with
// a leader, so that a script can go on to restart the next machine. A node without a quorum serves
// too, and must not hold up the boot.
func notifyReady(ctx context.Context, sess *session, n *node.Node) {
	if _, err := n.Cluster().Consistent(ctx); ctx.Err() != nil {
		return
	} else if err != nil {
		sess.say("no quorum yet: deployed functions work, and writes fail until enough voters run")
	}
	if _, err := systemd.SdNotify(true, systemd.SdNotifyReady); err != nil {
		sess.say("tell systemd that the node is ready: %v", err)
	}
}
