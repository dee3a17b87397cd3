package cli

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cmd/covey/devcluster"
	"github.com/covey-dev/covey/internal/filetree"
)

// maxDevNodes is far more than shows anything new, and few enough for a laptop.
const maxDevNodes = 9

// devCommand is `covey dev`. It uses ephemeral peer and gossip ports, so several can
// run side by side.
func devCommand(sess *session) *cobra.Command {
	d := newDaemon()
	var nodes int
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a temporary cluster on this machine",
		Long: `Run a cluster on loopback, without root. Its data is deleted when it stops. Once it is
ready, it prints export lines for COVEY_ADDR and COVEY_TOKEN. Paste them into another
terminal to use covey or curl there. If standard error is not a terminal, it also gets
an export line for COVEY_DATA_DIR, so that scripts can find the node's files.

With --nodes, each node is a process of its own, and COVEY_ADDR lists them all. The folder
$COVEY_DEV has each node's log and process ID. Kill a node to see what the others do.
It starts again after 30 seconds.`,
		Example: "  covey dev\n  covey dev --nodes 3\n  covey dev --api 127.0.0.1:8080",
		Args:    none,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if nodes < 1 || nodes > maxDevNodes {
				return usagef("--nodes %d: want 1 to %d", nodes, maxDevNodes)
			}
			dir, err := os.MkdirTemp("", "covey-dev-")
			if err != nil {
				return fmt.Errorf("create data directory: %w", err)
			}
			defer filetree.Remove(dir)
			sess.dataDir = dir
			cfg, err := d.config(sess)
			if err != nil {
				return err
			}
			cfg.Init = true
			cfg.Fast = true
			cfg.UnrestrictedNetwork = true
			cfg.NormalPriority = true
			cfg.ShutdownDelay = 0
			cfg.Dev = true
			// Unlike a real node, this one ends with its terminal.
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
			defer stop()
			if nodes > 1 {
				return runDevCluster(ctx, sess, d, nodes)
			}
			return runNode(ctx, sess, cfg)
		},
	}
	d.cfg.API = "127.0.0.1:7070"
	d.cfg.Peer = "127.0.0.1:0"
	d.cfg.Gossip = "127.0.0.1:0"
	d.cfg.Advertise = "127.0.0.1"
	d.logFlags(cmd.Flags())
	proxyFlag(cmd.Flags(), &d.cfg.EgressProxy)
	cmd.Flags().StringVar(&d.cfg.API, "api", d.cfg.API, "HOST:PORT of the HTTP API; each further node adds 10 to the port")
	cmd.Flags().IntVar(&nodes, "nodes", 1, "number of nodes")
	d.logLevel = "warn"
	cmd.Flag("log-level").DefValue = "warn"
	return cmd
}

// runDevCluster runs several nodes in the session's data directory, until ctx is done.
func runDevCluster(ctx context.Context, sess *session, d *daemon, nodes int) error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	flags := []string{"--log-level", d.logLevel, "--log-format", d.logFormat}
	if d.cfg.EgressProxy != "" {
		flags = append(flags, "--egress-proxy", d.cfg.EgressProxy)
	}
	sess.say("starting %d nodes", nodes)
	return devcluster.Run(ctx, devcluster.Config{
		Program: program, Flags: flags, Dir: sess.dataDir, Nodes: nodes, API: d.cfg.API, Say: sess.say,
		Ready: func(addresses []string, token string) {
			sess.say("%d nodes are ready; their logs are in %s", nodes, filepath.Join(sess.dataDir, "node-*.log"))
			fmt.Fprintf(sess.env.Stdout, "export COVEY_DEV=%s\nexport COVEY_ADDR=%s\nexport COVEY_TOKEN=%s\n", sess.dataDir, strings.Join(addresses, ","), token)
		},
	})
}
