// Package container prepares a runtime process, whose root is already a container image, to
// start the image's program. It follows the OCI image specification's rules for the
// entrypoint, command, working directory and user.
package container

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// Variable holds a Config, as JSON, in the SETUP of a function that is an image.
const Variable = "COVEY_IMAGE"

// DefaultPath is Docker's PATH for an image that sets none.
const DefaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// Config is the part of an image's configuration that says how to run it.
type Config struct {
	Entrypoint, Cmd  []string
	WorkingDir, User string
	// Ports lists the exposed TCP ports in ascending order.
	Ports []int
	// Volumes lists directories that must exist.
	Volumes []string
	// StopSignal is a name or number, or "" for SIGTERM.
	StopSignal string
	// OwnEntrypoint is the function's command line that replaces Entrypoint and Cmd, or "".
	OwnEntrypoint string

	// Enter sets these.
	signal syscall.Signal
	user   user
}

// From returns the configuration of the function's image and removes it from setup. It
// returns nil if the function is not an image.
func From(setup *runtimesdk.Setup) (*Config, error) {
	text := setup.Env.Get(Variable)
	if text == "" {
		return nil, nil
	}
	setup.Env = slices.DeleteFunc(setup.Env, func(a frame.Attribute) bool { return a.Name == Variable })
	c := new(Config)
	return c, json.Unmarshal([]byte(text), c)
}

// Enter makes this process the image's user, in its working directory, and returns the
// program to start. A handler replaces Cmd. Enter sets setup.Code to the working directory,
// and adds HOME unless the function has it.
func (c *Config) Enter(setup *runtimesdk.Setup) (path string, args []string, err error) {
	if c.OwnEntrypoint != "" {
		c.Cmd = nil
		if c.Entrypoint, err = stdio.Words(c.OwnEntrypoint); err != nil {
			return "", nil, covey.Errorf("BadHandler", "entrypoint %q: %v", c.OwnEntrypoint, err)
		}
	}
	if setup.Handler != "" {
		if c.Cmd, err = stdio.Words(setup.Handler); err != nil {
			return "", nil, covey.Errorf("BadHandler", "command %q: %v", setup.Handler, err)
		}
	}
	args = slices.Concat(c.Entrypoint, c.Cmd)
	if len(args) == 0 {
		return "", nil, covey.Errorf("NoProgram", "the image has no ENTRYPOINT or CMD; name its program with --command")
	}
	c.signal = parseSignal(cmp.Or(c.StopSignal, "TERM"))
	if c.signal == 0 {
		return "", nil, covey.Errorf("BadImage", "the image's STOPSIGNAL %q is not a signal", c.StopSignal)
	}
	for _, dir := range c.Volumes {
		if err := os.MkdirAll("/"+dir, 0o755); err != nil && !errors.Is(err, syscall.EROFS) {
			return "", nil, covey.Errorf("BadImage", "create the image's VOLUME: %v", err)
		}
	}
	setup.Code = cmp.Or(c.WorkingDir, "/")
	err = os.MkdirAll(setup.Code, 0o755)
	if err == nil {
		err = os.Chdir(setup.Code)
	}
	if err != nil {
		return "", nil, covey.Errorf("BadImage", "enter the image's working directory: %v", err)
	}
	u, err := findUser(c.User, func(path string) (*os.File, error) {
		return os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a FIFO
	})
	u.groups = slices.Compact(slices.Sorted(slices.Values(append(u.groups, u.gid))))
	c.user = u
	if err == nil {
		err = syscall.Setgroups(u.groups)
	}
	if err == nil {
		err = syscall.Setgid(u.gid)
	}
	if err == nil {
		err = syscall.Setuid(u.uid)
	}
	if err != nil {
		return "", nil, covey.Errorf("BadImage", "become the image's user %q: %v", c.User, err)
	}
	if setup.Env.Get("HOME") == "" {
		setup.Env = append(setup.Env, frame.Attribute{Name: "HOME", Value: u.home})
	}
	_ = os.Setenv("PATH", setup.Env.Get("PATH")) // the node has refused zero bytes
	if path, err = exec.LookPath(args[0]); errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return "", nil, covey.Errorf("NoProgram", "the image has no program %q (PATH is %s)", args[0], os.Getenv("PATH"))
	} else if err != nil && !errors.Is(err, exec.ErrDot) {
		return "", nil, covey.Errorf("NoProgram", "%v", err)
	}
	return path, args, nil
}

// Signal returns the signal that asks the program to stop. Call it after Enter.
func (c *Config) Signal() syscall.Signal { return c.signal }

// IDs returns the program's user and groups. Call it after Enter.
func (c *Config) IDs() (uid, gid int, groups []int) { return c.user.uid, c.user.gid, c.user.groups }

// parseSignal accepts what Docker does, such as 3, QUIT, SIGQUIT and SIGRTMIN+3. Otherwise it returns 0.
func parseSignal(text string) syscall.Signal {
	const rtMin, rtMax = 34, 64
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	base := 0
	for prefix, number := range map[string]int{"RTMIN": rtMin, "RTMAX": rtMax} {
		if offset, ok := strings.CutPrefix(name, prefix); ok {
			name = cmp.Or(offset, "0")
			base = number
		}
	}
	if n, err := strconv.Atoi(name); err == nil && base+n > 0 && base+n <= rtMax {
		return syscall.Signal(base + n)
	}
	return unix.SignalNum("SIG" + name)
}

// Owner returns the ids of an image's USER, or root's if the image does not know it. open must
// not block.
func Owner(name string, open func(path string) (*os.File, error)) (uid, gid int) {
	u, _ := findUser(name, open) // Enter reports the error
	return u.uid, u.gid
}

func findUser(name string, open func(path string) (*os.File, error)) (user, error) {
	return lookUp(name, readTable(open("/etc/passwd")), readTable(open("/etc/group")))
}

// user is an account in an image.
type user struct {
	uid, gid int
	groups   []int
	home     string
}

// maxTable limits how much of /etc/passwd and /etc/group is read.
const maxTable = 1 << 20

// readTable returns the rows of a colon-separated file that have at least four fields. An image
// need not have the file.
func readTable(f *os.File, err error) (rows [][]string) {
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, maxTable))
	for line := range strings.Lines(string(text)) {
		if row := strings.Split(strings.TrimSpace(line), ":"); len(row) >= 4 {
			rows = append(rows, row)
		}
	}
	return rows
}

// lookUp resolves USER[:GROUP], each a name or a number. Numbers need no entry.
func lookUp(spec string, passwd, group [][]string) (u user, err error) {
	name, groupName, _ := strings.Cut(spec, ":")
	account, uid, err := find(passwd, cmp.Or(name, "0"))
	if err != nil {
		return u, fmt.Errorf("/etc/passwd: %w", err)
	}
	u = user{uid: uid, home: "/"}
	if len(account) > 5 {
		u.gid, _ = strconv.Atoi(account[3])
		u.home = cmp.Or(account[5], u.home)
	}
	if groupName != "" {
		if _, u.gid, err = find(group, groupName); err != nil {
			return u, fmt.Errorf("/etc/group: %w", err)
		}
		return u, nil
	}
	for _, row := range group {
		if gid, err := strconv.Atoi(row[2]); err == nil && account != nil && slices.Contains(strings.Split(row[3], ","), account[0]) {
			u.groups = append(u.groups, gid)
		}
	}
	return u, nil
}

// maxID is the highest id that an instance has.
const maxID = 1<<16 - 1

// find returns the id for a name or number, and its row if there is one.
func find(table [][]string, key string) (row []string, id int, err error) {
	if i := slices.IndexFunc(table, func(row []string) bool { return row[0] == key || row[2] == key }); i >= 0 {
		row = table[i]
		key = table[i][2]
	}
	if id, err = strconv.Atoi(key); err != nil {
		return nil, 0, fmt.Errorf("no entry for %q", key)
	} else if id < 0 || id > maxID {
		return nil, 0, fmt.Errorf("id %d is not between 0 and %d", id, maxID)
	}
	return row, id, nil
}
