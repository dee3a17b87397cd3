package cli

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// publication is what the flags of a command say about one event.
type publication struct {
	invocation
	id, kind, source, subject string
	delay                     time.Duration
}

// publishCommand is `covey queue send` and `covey topic publish`, and so on.
func (a *app) publishCommand(kind string) *cobra.Command {
	p := &publication{}
	word, short := "publish", "Publish an event"
	if kind == "queue" {
		word, short = "send", "Send a message"
	}
	example := trigger.Lookup(kind).Example
	cmd := &cobra.Command{
		Use: word + " [APP/]NAME", Short: short,
		Long: short + `. The content comes from -d, from the file of -f, or from standard input when that is
not a terminal. When the command ends without an error, a majority has it on disk. It
prints the id.`,
		Example: "  covey " + kind + " " + word + " " + example + ` -d '{"total":7}' --type order.placed` +
			"\n  covey " + kind + " " + word + " " + example + " -f event.json --key customer-17",
		Args: exactly(1, "NAME"), ValidArgsFunction: a.sourceNames(kind),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return a.publish(cmd, c, p, kind, args[0])
		}),
	}
	f := cmd.Flags()
	f.StringVarP(&p.data, "data", "d", "", "the content itself")
	f.StringVarP(&p.file, "file", "f", "", "file with the content, - for standard input")
	f.StringVar(&p.contentType, "content-type", "", "type of the content (default application/json if it is JSON)")
	f.StringVar(&p.id, "id", "", "the event's id (default a new one)")
	f.StringVar(&p.key, "key", "", "events with the same key stay in order")
	f.StringVar(&p.kind, "type", "", "what happened, such as order.placed")
	f.StringVar(&p.source, "source", "", "who says so, a URI reference")
	f.StringVar(&p.subject, "subject", "", "what it is about")
	f.StringArrayVar(&p.attributes, "attribute", nil, "fact beside the content, NAME=VALUE, may be repeated")
	if kind == "queue" {
		f.DurationVar(&p.delay, "delay", 0, "hold the message back (default as long as the queue does)")
	}
	return cmd
}

func (a *app) publish(cmd *cobra.Command, c *client.Client, p *publication, kind, target string) error {
	app, name, err := a.function(target)
	if err != nil {
		return err
	}
	body, contentType, err := a.event(cmd, &p.invocation)
	if err != nil {
		return err
	}
	event := wire.Publication{Event: wire.Event{ID: p.id, Key: p.key, ContentType: contentType}}
	if p.contentType == "" && json.Valid(body) {
		event.ContentType = "application/json"
	}
	if utf8.Valid(body) {
		event.Text = string(body)
	} else {
		event.Bytes = body
	}
	if event.Attributes, err = pairs("--attribute", p.attributes); err != nil {
		return err
	}
	for attribute, value := range map[string]string{"type": p.kind, "source": p.source, "subject": p.subject} {
		if value != "" {
			if event.Attributes == nil {
				event.Attributes = map[string]string{}
			}
			event.Attributes[attribute] = value
		}
	}
	if cmd.Flags().Changed("delay") {
		ms := max(p.delay.Milliseconds(), 0)
		event.DelayMS = &ms
	}
	published, err := c.Publish(cmd.Context(), app, kind, name, event)
	if err != nil {
		return fmt.Errorf("publish to %s %s: %w", kind, target, err)
	}
	if a.json() {
		return a.printJSON(published)
	}
	for _, e := range published {
		if _, err := fmt.Fprintln(a.env.Stdout, e.ID); err != nil {
			return err
		}
	}
	return nil
}

// receiveCommand is `covey queue receive`.
func (a *app) receiveCommand() *cobra.Command {
	in := wire.ReceiveRequest{}
	var wait, lease time.Duration
	var keep bool
	cmd := &cobra.Command{
		Use: "receive [APP/]NAME", Short: "Take messages out of a queue",
		Long: `Receive prints messages and then deletes them, so that one which was not printed is
handed out again. With --keep they come back when their time is over.`,
		Example: "  covey queue receive orders --wait 20s\n  covey queue receive orders --max 10 --keep -o json",
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.sourceNames("queue"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, err := a.function(args[0])
			if err != nil {
				return err
			}
			in.WaitMS, in.VisibilityTimeoutMS = max(wait.Milliseconds(), 0), max(lease.Milliseconds(), 0)
			messages, err := c.Receive(cmd.Context(), app, name, in)
			if err != nil {
				return fmt.Errorf("receive from %s: %w", args[0], err)
			}
			if a.json() {
				err = a.printJSON(messages)
			} else {
				for i := 0; i < len(messages) && err == nil; i++ {
					err = a.printEvent(&messages[i].Event, "")
				}
			}
			if err != nil || keep || len(messages) == 0 {
				return err
			}
			claims := make([]wire.Settlement, len(messages))
			for i, m := range messages {
				claims[i] = wire.Settlement{Claim: m.Claim, Verdict: "done"}
			}
			if err := c.Settle(cmd.Context(), app, name, claims...); err != nil {
				return fmt.Errorf("delete the messages, which will come again: %w", err)
			}
			return nil
		}),
	}
	f := cmd.Flags()
	f.Int32Var(&in.Max, "max", 1, "how many at most")
	f.DurationVar(&wait, "wait", 0, "how long to wait for the first, at most 30s")
	f.DurationVar(&lease, "lease", 0, "with --keep, when they come back (default the queue's)")
	f.BoolVar(&keep, "keep", false, "leave them in the queue")
	return cmd
}

// printEvent prints an event for people: a line of facts, and its content.
func (a *app) printEvent(e *wire.Event, more string) error {
	facts := []string{e.Time.Local().Format("15:04:05.000"), e.ID}
	if e.Key != "" {
		facts = append(facts, "key="+e.Key)
	}
	for _, name := range slices.Sorted(maps.Keys(e.Attributes)) {
		facts = append(facts, name+"="+e.Attributes[name])
	}
	content := string(e.Content())
	switch {
	case e.Size > 0:
		content = "(" + size(e.Size) + ")"
	case !utf8.ValidString(content):
		content = "(" + size(len(content)) + " that are no text)"
	}
	_, err := fmt.Fprintf(a.env.Stdout, "%s%s\n%s\n", strings.Join(facts, " "), more, strings.TrimSuffix(content, "\n"))
	return err
}
