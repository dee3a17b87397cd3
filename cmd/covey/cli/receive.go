package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// receiveCommand is `covey queue receive`.
func (g queueCommands) receiveCommand() *cobra.Command {
	in := wire.ReceiveRequest{}
	var wait, lease time.Duration
	var keep bool
	var limit int
	cmd := &cobra.Command{
		Use: "receive [APP/]NAME", Short: "Receive and delete messages",
		Long: `Print messages and then delete them. If printing fails, or with --no-delete, the queue
redelivers them after the visibility timeout. A binary message needs -o json.`,
		Example: "  covey queue receive orders --max-wait 20s\n  covey queue receive orders --limit 10 --no-delete -o json",
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.sourceNames("queue"),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			if wait > events.MaxWait {
				return usagef("--max-wait is %v, and may be at most %v; to wait longer, repeat the command", wait, events.MaxWait)
			}
			in.WaitMS = wait.Milliseconds()
			in.VisibilityTimeoutMS = lease.Milliseconds()
			if err := g.receive(cmd.Context(), c, origin{app, "queue", name}, in, limit, keep); err != nil {
				return fmt.Errorf("receive from %s: %w", args[0], err)
			}
			return nil
		}),
	}
	f := cmd.Flags()
	limitFlag(cmd, &limit, 1)
	durationFlag(f, &wait, "max-wait", 0, "how long to wait for a message if the queue is empty (at most 30s)")
	durationFlag(f, &lease, "visibility-timeout", 0, "how long a received message stays hidden from other consumers (default the queue's setting)")
	f.BoolVar(&keep, "no-delete", false, "leave the messages in the queue")
	return cmd
}

// receive prints up to limit messages. Unless keep is set, it deletes each batch once it has printed it.
func (g queueCommands) receive(ctx context.Context, c *client.Client, from origin, in wire.ReceiveRequest, limit int, keep bool) (err error) {
	list := jsonArray{to: g.env.Stdout}
	if g.json() {
		defer func() { err = errors.Join(err, list.close(err)) }()
	}
	// A kept message returns after its visibility timeout, and must not be printed again.
	kept := map[string]bool{}
	for ; limit > 0; in.WaitMS = 0 {
		in.Max = int32(min(limit, math.MaxInt32))
		messages, err := c.Receive(ctx, from.app, from.name, in)
		messages = slices.DeleteFunc(messages, func(m wire.Received) bool { return kept[m.ID] })
		if err != nil || len(messages) == 0 {
			return err
		}
		limit -= len(messages)
		var leases []wire.Settlement
		var printErr error
		for _, m := range messages {
			if printErr = g.printReceived(&list, m, keep); printErr != nil {
				break
			} else if keep {
				kept[m.ID] = true
			} else {
				leases = append(leases, wire.Settlement{Lease: m.Lease, Verdict: "done"})
			}
		}
		if len(leases) > 0 {
			if err := c.Settle(ctx, from.app, from.name, leases...); err != nil {
				return errors.Join(printErr, fmt.Errorf("delete the messages (they will be redelivered): %w", err))
			}
		}
		if printErr != nil {
			return printErr
		}
	}
	return nil
}

// printReceived fails for a message that would be deleted although only its size is printed.
func (g queueCommands) printReceived(list *jsonArray, m wire.Received, keep bool) error {
	switch {
	case !keep && m.Size > 0:
		return fmt.Errorf("the message %s has %s, which is more than this node returns, so it stays in the queue; raise `covey start --max-body`", m.ID, size(m.Size))
	case g.json():
		return list.add(m)
	case !keep && !utf8.Valid(m.Content()):
		return fmt.Errorf("the message %s is binary, so it stays in the queue; after its visibility timeout, receive it with -o json, which prints base64", m.ID)
	}
	return g.printEvent(&m.Event, "")
}

// jsonArray prints an array as printJSON does, one element at a time.
type jsonArray struct {
	to    io.Writer
	begun bool
}

func (a *jsonArray) add(element any) error {
	var text bytes.Buffer
	if a.begun {
		text.WriteString(",\n  ")
	} else {
		text.WriteString("[\n  ")
	}
	e := json.NewEncoder(&text)
	e.SetIndent("  ", "  ")
	e.SetEscapeHTML(false)
	if err := e.Encode(element); err != nil {
		return err
	}
	a.begun = true
	_, err := a.to.Write(bytes.TrimSuffix(text.Bytes(), []byte("\n")))
	return err
}

// close ends the array. After a failure, it prints no empty one.
func (a *jsonArray) close(failure error) (err error) {
	if a.begun {
		_, err = io.WriteString(a.to, "\n]\n")
	} else if failure == nil {
		_, err = io.WriteString(a.to, "[]\n")
	}
	return err
}
