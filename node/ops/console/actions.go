package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// action is a change that the console asks about before it makes it.
type action struct {
	// scope is the one that the API requires.
	scope string
	// plan reads the present state, both before the question and before the change. It fails with [stale] if
	// that differs from what the link's parameters say that the page showed.
	plan func(r *request) (*dialog, error)
}

func actions() map[string]action {
	return map[string]action{
		"rollback": {"deploy", planRollback}, "shift": {"deploy", planShift}, "promote": {"deploy", planPromote}, "undo": {"deploy", planUndo},
		"restore": {"deploy", planRestore}, "pause": {"deploy", planPause(true)}, "resume": {"deploy", planPause(false)},
		"repair": {"deploy", planRepair}, "repair-all": {"deploy", planRepairAll}, "drain": {"admin", planDrain(true)}, "undrain": {"admin", planDrain(false)},
		"retry": {"invoke", planRetry}, "cancel": {"invoke", planCancel}, "retry-group": {"invoke", planRetryGroup}, "cancel-group": {"invoke", planCancelGroup},
		"redrive": {"deploy", planMove(redriveMove())}, "discard": {"deploy", planMove(discardMove())},
		"hasten": {"deploy", planHasten}, "delete": {"deploy", planMove(deleteMove())},
	}
}

// dialog is the question about an action, and the means to carry it out.
type dialog struct {
	Verb, Question, Effect string
	// Warning names a consequence that is easy to miss.
	Warning string
	Command command
	// Back is the page that shows the change.
	Back string
	// Plan is that of an app's rollback.
	Plan *wire.Plan
	// Seen stands for what the dialog says beyond its link. The answer carries it, and counts only if it is still true.
	Seen string
	// readsSeen means that run takes its target from the answer's Seen, which may therefore differ from the present one.
	readsSeen bool
	// run returns what it has done, as a sentence about the past. A page still shows it after later changes.
	run func(ctx context.Context) (string, error)

	// Risk is what the API wants confirmed, and Failure why the last answer had no effect.
	Risk    string
	Failure error
}

func problem(status int, code wire.Code, format string, args ...any) error {
	return &client.Error{Problem: wire.Problem{Status: status, Code: code, Detail: fmt.Sprintf(format, args...)}}
}

func notFound(format string, args ...any) error {
	return problem(http.StatusNotFound, wire.CodeNotFound, format, args...)
}

// stale refuses an action whose page is out of date.
func stale(format string, args ...any) error {
	return problem(http.StatusConflict, wire.CodeConflict, "nothing was changed, because the page was out of date: "+format, args...)
}

// to adds parameters to a link, given as names and values in turn. It leaves out empty ones.
func to(path string, parameters ...any) string {
	values := url.Values{}
	for i := 0; i+1 < len(parameters); i += 2 {
		if text := fmt.Sprint(parameters[i+1]); text != "" {
			values.Set(fmt.Sprint(parameters[i]), text)
		}
	}
	return strings.TrimSuffix(path+"?"+values.Encode(), "?")
}

// actionLink leads to an action's dialog. It is empty if the scopes do not allow the action.
func (s Scopes) actionLink(name string, parameters ...any) string {
	if !s.has(actions()[name].scope) {
		return ""
	}
	return to(link("actions", name), parameters...)
}

// confirm asks on GET, and acts on POST.
func confirm(r *request) (*page, error) {
	a, known := actions()[r.PathValue("action")]
	if !known {
		return nil, notFound("this is not an action of the console")
	}
	if !r.scopes.has(a.scope) {
		return nil, problem(http.StatusForbidden, wire.CodeDenied, "your token lacks the %s scope", a.scope)
	}
	d, err := a.plan(r)
	if errors.Is(err, errCounting) && r.Method != http.MethodPost {
		return &page{template: "counting", Title: "Counting what this would affect…", reloads: true}, nil
	} else if err != nil {
		return nil, err
	}
	if back := r.params.Get("back"); isPage(back) {
		d.Back = back
	}
	p := &page{template: "confirm", Title: d.Question, Data: d}
	if r.Method != http.MethodPost {
		return p, nil
	}
	done := ""
	if d.readsSeen || r.PostForm.Get("seen") == d.Seen {
		done, err = d.run(r.Context())
	} else {
		err = stale("this is how things are now")
	}
	if err == nil {
		back, _ := url.Parse(d.Back) // isPage has parsed it, or the plan has built it
		notice := r.console.notices.issue(stamp(r.now)+" "+done, r.now.Add(LinkLifetime))
		back.RawQuery = params(back.Query()).with("done", notice).Encode()
		return &page{location: back.String()}, nil
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Risk != "" {
		d.Risk = e.Risk
	} else {
		d.Failure = err
	}
	p.status = statusOf(err)
	return p, nil
}
