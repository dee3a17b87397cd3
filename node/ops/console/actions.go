package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// action is a change that the console asks about before it makes it. In its texts, ${NAME}
// stands for a parameter, which is required.
type action struct {
	Verb, Question, Effect, Command, Back string
	run                                   func(ctx context.Context, c *client.Client, p url.Values) error
}

func actions() map[string]action {
	const function = "functions/${app}/${name}"
	pause := func(ctx context.Context, c *client.Client, p url.Values) error {
		_, err := c.PauseTrigger(ctx, p.Get("app"), p.Get("trigger"))
		return err
	}
	resume := func(ctx context.Context, c *client.Client, p url.Values) error {
		_, err := c.ResumeTrigger(ctx, p.Get("app"), p.Get("trigger"))
		return err
	}
	drain := func(on bool) func(context.Context, *client.Client, url.Values) error {
		return func(ctx context.Context, c *client.Client, p url.Values) error {
			return c.Drain(ctx, p.Get("node"), on)
		}
	}
	return map[string]action{
		"rollback": {
			"Roll back", "Roll back ${app}/${name}?", "Calls go to the version that was live before. Version ${from} stays, and can go live again.",
			"covey rollback ${app}/${name}", function,
			func(ctx context.Context, c *client.Client, p url.Values) error {
				if _, err := stillLive(ctx, c, p); err != nil { // a second rollback would go further back
					return err
				}
				_, err := c.Rollback(ctx, p.Get("app"), p.Get("name"), wire.RollbackRequest{})
				return err
			},
		},
		"restore": {
			"Roll back", "Return ${app} to release ${to}?", "Its versions, routes and other triggers return at once. Newer triggers are paused, and no data is deleted.",
			"covey rollback --app ${app} --to ${to}", "releases?app=${app}",
			func(ctx context.Context, c *client.Client, p url.Values) error {
				to, err := strconv.ParseUint(p.Get("to"), 10, 64)
				if err != nil || to == 0 {
					return fmt.Errorf("%w: that is not a release", client.ErrInvalid)
				}
				_, err = c.RollbackApp(ctx, p.Get("app"), wire.AppRollback{To: to, Base: p.Get("base")})
				return err
			},
		},
		"switch": {
			"Switch", "Send all calls of ${app}/${name} to version ${to}?", "Version ${from} is live now. Calls that are running finish on their version.",
			"covey alias set ${app}/${name} live ${to}", function, shift,
		},
		"shift": {
			"Shift traffic", "Send ${percent}% of the calls of ${app}/${name} to version ${to}?", "The rest go to version ${from}.",
			"covey alias set ${app}/${name} live ${from} --split ${to}=${weight}", function, shift,
		},
		"redrive": {
			"Redrive", "Try the dead letters of ${kind}/${name} again?", "They return to their queue. Unless the cause is fixed, they will fail again.",
			"covey dlq redrive ${kind}/${name} --app ${app}", "queues",
			func(ctx context.Context, c *client.Client, p url.Values) error {
				_, err := c.Redrive(ctx, p.Get("app"), p.Get("kind"), p.Get("name"))
				return err
			},
		},
		"repair": {
			"Resume", "Resume ${execution} on the live version of ${app}/${name}?", repairEffect,
			"covey execution resume ${app}/${name} ${execution} --version live", "executions/${app}/${name}/${execution}",
			func(ctx context.Context, c *client.Client, p url.Values) error {
				return repair(ctx, c, p, p.Get("execution"))
			},
		},
		"repair-all": {
			"Resume all", "Resume all ${status} executions of ${app}/${name} on its live version?", repairEffect,
			"covey execution resume ${app}/${name} --status ${status} --version live", "executions/${app}/${name}",
			func(ctx context.Context, c *client.Client, p url.Values) error {
				q := wire.ExecutionQuery{Function: p.Get("name"), Status: p.Get("status")}
				_, err := c.EachExecution(ctx, p.Get("app"), q, func(x wire.Execution) error { return repair(ctx, c, p, x.Name) })
				return err
			},
		},
		"pause": {
			"Pause", "Pause the trigger ${trigger}?", "It stops calling ${name} until you resume it.",
			"covey trigger pause ${app}/${trigger}", function, pause,
		},
		"resume": {
			"Resume", "Resume the trigger ${trigger}?", "It starts calling ${name} again.",
			"covey trigger resume ${app}/${trigger}", function, resume,
		},
		"drain": {
			"Drain", "Drain the node ${node}?", "It finishes its calls and takes no new ones. The other nodes take over its functions.",
			"covey node drain ${node}", "nodes", drain(true),
		},
		"undrain": {"Stop draining", "Stop draining the node ${node}?", "It takes calls again.", "covey node resume ${node}", "nodes", drain(false)},
	}
}

const repairEffect = "If the code begins with an execution's finished steps, they do not run again. Other code is refused."

func repair(ctx context.Context, c *client.Client, p url.Values, execution string) error {
	_, err := c.ResumeExecution(ctx, p.Get("app"), p.Get("name"), execution, wire.ExecutionChange{Version: "live"})
	return err
}

// stillLive returns the revision of the alias live, if the version "from" that the page showed is still live.
func stillLive(ctx context.Context, c *client.Client, p url.Values) (revision uint64, _ error) {
	f, err := c.Function(ctx, p.Get("app"), p.Get("name"))
	if err != nil {
		return 0, err
	}
	if fmt.Sprint(f.Live) != p.Get("from") {
		return 0, fmt.Errorf("%w: version %d is live now; open the function's page again", client.ErrInvalid, f.Live)
	}
	for _, a := range f.Aliases {
		if a.Name == "live" {
			revision = a.Revision
		}
	}
	return revision, nil
}

func shift(ctx context.Context, c *client.Client, p url.Values) error {
	revision, err := stillLive(ctx, c, p)
	if err != nil {
		return err
	}
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(p.Get(name), 10, 64) // the API refuses 0
		return n
	}
	change := wire.AliasChange{Version: number("to")}
	if p.Has("weight") {
		change = wire.AliasChange{Version: number("from"), Other: number("to"), OtherWeight: float64(number("percent")) / 100}
	}
	_, err = c.PutAlias(ctx, p.Get("app"), p.Get("name"), "live", change, revision)
	return err
}

// actionLink takes the parameters as names and values in turn.
func actionLink(name string, parameters ...string) string {
	values := url.Values{}
	for i := 0; i+1 < len(parameters); i += 2 {
		values.Set(parameters[i], parameters[i+1])
	}
	return link("actions", name) + "?" + values.Encode()
}

// confirm asks on GET, and acts on POST.
func confirm(r *request) (*page, error) {
	name := r.PathValue("action")
	p := r.URL.Query()
	p.Del("weight")
	if percent, err := strconv.Atoi(p.Get("percent")); name == "shift" && (percent == 100 || p.Get("from") == p.Get("to")) {
		name = "switch"
	} else if name == "shift" && err == nil {
		p.Set("weight", fmt.Sprint(float64(percent)/100))
	}
	a, valid := actions()[name]
	for _, text := range []*string{&a.Question, &a.Effect, &a.Command, &a.Back} {
		*text = os.Expand(*text, func(parameter string) string {
			valid = valid && word().MatchString(p.Get(parameter))
			return p.Get(parameter)
		})
	}
	if !valid {
		return nil, fmt.Errorf("%w: this is not an action of the console", client.ErrInvalid)
	}
	out := &page{template: "confirm", Title: a.Question}
	var err error
	if r.Method == http.MethodPost {
		if err = a.run(r.Context(), r.api, p); err == nil {
			return &page{location: Prefix + a.Back}, nil
		}
		out.status = statusOf(err)
	}
	d := dialog{action: a}
	if name == "restore" {
		to, _ := strconv.ParseUint(p.Get("to"), 10, 64) // run refuses 0
		if d.Plan.V, d.Plan.Err = r.api.RollbackApp(r.Context(), p.Get("app"), wire.AppRollback{To: to, DryRun: true}); d.Plan.Err == nil {
			d.Target = actionLink(name, "app", p.Get("app"), "to", p.Get("to"), "base", d.Plan.V.Base)
		}
	}
	out.Data = part[dialog]{d, err}
	return out, nil
}

// dialog asks about an action. The rollback of an app has a plan, and a target that commits only that plan.
type dialog struct {
	action
	Plan   part[*wire.Plan]
	Target string
}
