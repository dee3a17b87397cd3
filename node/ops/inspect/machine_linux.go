package inspect

import (
	"bytes"
	"os"
	"strconv"
)

// machineTicks returns the machine's busy and total CPU time since boot, in ticks. Both
// are zero if unavailable.
func machineTicks() (busy, total uint64) {
	raw, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, 0
	}
	return ticksOf(raw)
}

// ticksOf parses the first line of /proc/stat: "cpu", then user, nice, system, idle,
// iowait and more. Guest time comes last and is already included in user.
func ticksOf(stat []byte) (busy, total uint64) {
	line, _, _ := bytes.Cut(stat, []byte("\n"))
	fields := bytes.Fields(line)
	if len(fields) < 5 || string(fields[0]) != "cpu" {
		return 0, 0
	}
	for i, field := range fields[1:min(len(fields), 9)] {
		n, err := strconv.ParseUint(string(field), 10, 64)
		if err != nil {
			return 0, 0
		}
		total += n
		if idle := i == 3 || i == 4; !idle {
			busy += n
		}
	}
	return busy, total
}
