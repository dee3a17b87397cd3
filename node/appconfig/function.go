// Package appconfig declares the settings of functions and the limits of apps. Their flags,
// covey.yaml keys, API fields, defaults, documentation and display all follow from the
// declarations.
//
// It also converts between the API's types and those in the Raft log. They are separate
// because the log's format must stay stable while the API evolves.
package appconfig

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/setting"
)

// Function declares the settings of a function, bound to c. state.View.Admit checks the
// rules that involve several of them, and state.WithDefaults supplies the defaults that
// depend on others. The ranges apply only to new versions, so any build may change them.
func Function(c *clusterpb.VersionConfig) setting.List {
	rate := cmp.Or(c.Rate, new(clusterpb.Rate))
	commandRuntimes := runtimeinfo.Suggest(func(t runtimeinfo.Traits) bool { return t.Command })
	return setting.List{
		{Name: "description", Value: &c.Description, Help: "free-form description"},
		{Name: "labels", Value: &c.Labels, Help: "labels for your own use"},
		{Name: "runtime", Value: &c.Runtime, Help: "runtime of the function"},
		{
			Name: "base", Value: &c.Base, Validate: language.Check, Keywords: setting.Schema{"pattern": language.Syntax},
			Help: "language and version that the function runs on, such as python3.13 (default from the project's files)",
		},
		{Name: "handler", Value: &c.Handler, Help: "function to call: module.function for python and lambda, file.export for nodejs; or tasks, or tasks:MODULE,MODULE, for the tasks that the code declares"},
		{Name: "command", Value: &c.Command, Help: "program and arguments to run, for " + runtimeinfo.Either(commandRuntimes)},
		{Name: "entrypoint", Value: &c.Entrypoint, Help: "program and arguments that replace an image's ENTRYPOINT and CMD; command adds further arguments"},
		{
			// c holds the variables only in sealed form.
			Name: "env", Value: new(map[string]string), Validate: checkVariable, Help: "environment variables",
			Keywords: setting.Schema{"propertyNames": setting.Schema{"pattern": variable.String()}},
		},
		{Name: "secrets", Value: &c.Secrets, Help: "secrets of the app to set as variables, each as NAME or VARIABLE=NAME"},
		{Name: "secretFiles", Value: &c.SecretFiles, Help: "secrets to provide as files in memory; the path is in NAME_FILE, or in VARIABLE for VARIABLE=NAME"},
		{
			Name: "network", Value: &c.Network, Validate: netpolicy.CheckEntry,
			Keywords: setting.Schema{"pattern": networkEntry, "items": setting.Schema{"pattern": networkEntry}},
			Help:     "what the function may connect to: internet, none, or names, wildcards, addresses and CIDR ranges, each with an optional port (default internet, unless an admin set another)",
		},

		// No runtime can start with less than this Min.
		{Name: "memory", Value: (*setting.Bytes)(&c.MemoryBytes), Min: 16 << 20, Max: 1 << 40, Help: "memory limit of each instance; by default three quarters of its node's, or 256MiB on a node that does not overcommit"},
		{Name: "scratch", Value: (*setting.Bytes)(&c.ScratchBytes), Min: 16 << 20, Max: 1 << 40, Help: "disk space for each instance's temporary files, which otherwise count as its memory"},
		{Name: "timeout", Value: (*setting.Millis)(&c.TimeoutMs), Max: maxJobTimeout, Help: "maximum run time of a call; by default 30s, or 5m for http, 15m for workerd and for covey map, and 1h for a job; only a job may exceed " + setting.Millis(maxTimeout).String()},
		{Name: "job", Value: &c.Job, Help: "run every call in the background, in an instance of its own, for up to 24 hours"},
		{Name: "resultRetention", Value: (*setting.Millis)(&c.ResultRetentionMs), Min: 1000, Max: setting.Day, Help: "how long the status and the response of a finished asynchronous call or job are kept; by default 24h"},
		{Name: "durable", Value: &c.Durable, NoFile: true, Help: "run every call as a durable execution, which can wait for days and survives the loss of its node"},
		{Name: "durableTimeout", Value: (*setting.Millis)(&c.DurableTimeoutMs), Max: 366 * setting.Day, NoFile: true, Help: "maximum duration of a whole execution; by default 366d"},
		{Name: "durableRetention", Value: (*setting.Millis)(&c.DurableRetentionMs), Max: 90 * setting.Day, NoFile: true, Help: "how long an execution and its name are kept after its end; by default 14d"},
		{Name: "startTimeout", Value: (*setting.Millis)(&c.StartTimeoutMs), Max: 5 * setting.Minute, Help: "time that an instance gets to start, extended up to four times as long while it is busy; by default 10s, or 30s for http and lambda"},
		{Name: "stopTimeout", Value: (*setting.Millis)(&c.StopTimeoutMs), Max: 5 * setting.Minute, Help: "time that an instance gets to exit before it is killed; by default 10s"},
		{
			Name: "health", Value: &c.Health, Validate: matching(healthSyntax, "a path such as /up, or none"), Keywords: setting.Schema{"pattern": healthSyntax.String()},
			Help: "path that returns a status below 400 once a web server is ready, or none to ignore an image's HEALTHCHECK",
		},
		{
			Name: "healthHost", Value: &c.HealthHost, Validate: matching(hostSyntax, "a host name"), Keywords: setting.Schema{"pattern": hostSyntax.String()},
			Help: "host name that the health check asks for (default the function's first domain)",
		},
		{Name: "idleTTL", Value: (*setting.Millis)(&c.IdleTtlMs), Max: setting.Day, Help: "how long an instance is kept after its last call; by default a few minutes, or a day if the function is slow to start; a node that needs the memory stops it sooner"},
		{Name: "idempotent", Value: &c.Idempotent, Help: "allow a call to be retried when its outcome is unknown"},
		{Name: "initRun", Value: &c.InitRun, Help: "for exec and wasm, run the program once before the first call, with COVEY_INIT_RUN=1 and no input"},
		{Name: "streamOutput", Value: &c.StreamOutput, Help: "for exec and wasm, send the output as the program writes it, with no limit on its size"},
		{Name: "outputType", Value: &c.OutputType, Help: "for exec and wasm, the content type of the output"},

		{Name: "concurrency", Value: &c.Concurrency, Min: 1, Max: 10_000, Help: "number of calls that one instance handles at a time; by default 1000 for Go, gRPC plugins and Workers modules, 4000 for http, 64 with preload, otherwise 1"},
		{Name: "preload", Value: &c.Preload, Help: "import a Python handler once in each instance, and fork a worker process for each concurrent call"},
		{Name: "minInstances", Value: &c.MinInstances, Max: maxInstances, Help: "number of instances to keep warm across the cluster"},
		{Name: "maxInstances", Value: &c.MaxInstances, Max: maxInstances, Help: "maximum number of instances across the cluster; by default limited by memory"},
		{Name: "maxQueued", Value: &c.MaxQueued, Max: 1_000_000, Default: strconv.Itoa(state.DefaultQueue), Help: "maximum number of calls waiting for an instance; 0 disables waiting"},
		{Name: "maxConcurrency", Value: &c.MaxConcurrency, Max: 1_000_000, Help: "maximum number of running calls across the cluster; by default unlimited"},
		{Name: "rate", Value: &rate.PerSecond, Max: 1_000_000, Help: "maximum calls per second: of events and asynchronous calls in the whole cluster, and of other calls on each node"},
		{Name: "burst", Value: &rate.Burst, Min: 1, Max: 1_000_000, Help: "number of calls that the rate limit admits at once"},

		{
			Name: "minSandbox", Value: sandboxLevel(&c.MinSandbox), Default: "none", Choices: sandbox.LevelNames(),
			Help: "minimum sandbox level of a node that runs the function",
		},
		{
			Name: "nodeSelector", Value: &c.NodeSelector, Help: "labels that a node must have to run the function",
			Keywords: setting.Schema{
				"maxProperties":        state.MaxNodeLabels,
				"propertyNames":        setting.Schema{"pattern": "^[A-Za-z0-9_./-]{1,63}$"},
				"additionalProperties": setting.Schema{"type": []string{"string", "number", "boolean"}, "pattern": "^[A-Za-z0-9_./-]{0,63}$"},
			},
		},
		{
			Name: "affinity", Value: affinity(c), Validate: affinity(new(clusterpb.VersionConfig)).Set,
			Keywords: setting.Schema{"type": []string{"string", "boolean"}, "pattern": affinitySyntax.String()},
			Help:     "sticky routing: with cookie or header:NAME, a web app's client stays on one instance; with key, calls with the same key go to the same node",
		},
	}
}

var (
	affinitySyntax = regexp.MustCompile(`^(cookie|header:[A-Za-z0-9-]+|key|true|false)$`)
	healthSyntax   = regexp.MustCompile(`^(/[!-~]*|none)$`)
	hostSyntax     = regexp.MustCompile(`^[A-Za-z0-9_.:-]+$`)
)

func matching(syntax *regexp.Regexp, want string) func(string) error {
	return func(text string) error {
		if !syntax.MatchString(text) {
			return fmt.Errorf("%q is not %s", text, want)
		}
		return nil
	}
}

// affinity accepts true for key. A header implies affinity by key, because its value is one.
func affinity(c *clusterpb.VersionConfig) setting.Text {
	return setting.Text{
		Get: func() string {
			switch {
			case c.AffinityCookie:
				return "cookie"
			case c.AffinityHeader != "":
				return "header:" + c.AffinityHeader
			case c.Affinity:
				return "key"
			}
			return ""
		},
		Set: func(text string) error {
			_, c.AffinityHeader, _ = strings.Cut(text, ":")
			c.Affinity = text != "cookie" && text != "false"
			c.AffinityCookie = text == "cookie"
			return matching(affinitySyntax, "cookie, header:NAME or key")(text)
		},
	}
}

func sandboxLevel(stored *uint32) setting.Text {
	return setting.Text{
		Get: func() string {
			if *stored == 0 {
				return ""
			}
			return sandbox.Level(*stored).String()
		},
		Set: func(text string) error {
			level, err := sandbox.ParseLevel(text)
			*stored = uint32(level)
			return err
		},
	}
}

// networkEntry approximates netpolicy.CheckEntry for editors: a name, or an IPv4 or IPv6
// range, and a port.
const networkEntry = `^((\*\.)?([\w-]+\.)*[0-9]*[A-Za-z_-][\w-]*\.?|([0-9]+\.){3}[0-9/]+|\[?[0-9A-Fa-f]*:[0-9A-Fa-f:./]+\]?)(:[0-9]+)?$`

// variable matches the names of environment variables, which may have dots and hyphens as in Docker.
var variable = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

func checkVariable(name string) error {
	if !variable.MatchString(name) {
		return fmt.Errorf("%q is not a valid variable name: use letters, digits, '_', '.' and '-'", name)
	}
	return nil
}
