package cloudflare

import (
	"bytes"
	"regexp"
	"strings"
	"sync"

	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/node"
)

// The stages at which workerd reports one exception. Any of them may be missing.
const (
	stageThrown   = iota // with JavaScript's stack, at level info
	stageUnwound         // with addresses in C++, at level info
	stageAnswered        // only for a request
)

var (
	// engineSource is among the fields of the lines that workerd writes itself.
	engineSource = []byte(`"source":"workerd/`)
	// engineAddresses matches a stack of C++.
	engineAddresses = regexp.MustCompile(`\nstack:( \S*@[0-9a-f]+| [0-9a-f]+)*`)
	// engineThrown matches a report of stageThrown, and engineUnwound one of the other two.
	engineThrown  = regexp.MustCompile(`(?s)^uncaught exception; source = [^;]*; (?:stack|exception) = (.*)`)
	engineUnwound = regexp.MustCompile(`(?s)^([Uu])ncaught exception(?:; exception =|:) \S+ \w+: (?:[\w.]+; )*(?:remote\.)*jsg\.([\w()]+): (.*)`)
	// engineOwnFrame matches a frame in the Workers that provide the bindings. Their caller gets the exception, and may expect it.
	engineOwnFrame = regexp.MustCompile(`\n +at (.* \()?covey-internal/`)
)

// Configure makes a node's logs show each exception of a Worker once.
func Configure(cfg *node.Config) { cfg.NewLogFilter = newLogFilter }

// newLogFilter applies tidy to the lines that workerd itself has written.
func newLogFilter() logs.Filter {
	var mu sync.Mutex
	var last workerdReport // guarded by mu
	return func(line *logs.Line) bool {
		if !bytes.Contains(line.Fields, engineSource) {
			return true
		}
		mu.Lock()
		defer mu.Unlock()
		return last.tidy(line)
	}
}

// workerdReport is the exception that an instance has logged last.
type workerdReport struct {
	text  string
	stage int
}

// tidy turns workerd's reports of an exception into one error with its stack. It returns false for a repetition.
func (last *workerdReport) tidy(line *logs.Line) (keep bool) {
	line.Message = engineAddresses.ReplaceAllString(line.Message, "")
	if m := engineThrown.FindStringSubmatch(line.Message); m != nil {
		*last = workerdReport{m[1], stageThrown}
		if engineOwnFrame.MatchString(m[1]) {
			return true
		}
	} else if m := engineUnwound.FindStringSubmatch(line.Message); m != nil {
		stage := stageUnwound
		if m[1] == "U" {
			stage = stageAnswered
		}
		if stage > last.stage && strings.Contains(last.text, m[3]) {
			last.stage = stage
			return false
		}
		*last = workerdReport{m[2] + ": " + m[3], stage}
	} else {
		return true
	}
	line.Level = "error"
	line.Message = "Uncaught " + last.text
	line.Fields = nil
	return true
}
