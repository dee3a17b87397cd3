package budget

import (
	"bytes"
	"errors"
	"strconv"
	"testing"
	"testing/fstest"
)

func TestGreedySharesLeaveRoom(t *testing.T) {
	t.Parallel()
	const limit = 128 << 20
	b := New(limit)
	var holds []*Hold
	for _, kind := range []Kind{Client, Public, App} {
		for i := range 3 {
			_, h := b.Hold(t.Context(), Share{kind, strconv.Itoa(i)})
			for range 128 {
				_ = h.Take(1 << 20)
			}
			if err := h.Take(1 << 10); err != nil || h.bytes < 1<<20 || h.bytes > limit/2 {
				t.Errorf("%v holds %d bytes, and a small request gets %v", h.share, h.bytes, err)
			}
			holds = append(holds, h)
		}
		if kind != App && b.Used() > limit/2 {
			t.Errorf("unauthenticated callers hold %d bytes", b.Used())
		}
	}
	ctx, modest := b.Hold(t.Context(), Share{Client, "new"})
	if err := errors.Join(modest.Take(1<<10), modest.Assign(App, "modest"), modest.Cover(1<<20)); err != nil {
		t.Error(err)
	}
	if _, err := ReadAll(ctx, bytes.NewReader(make([]byte, 16<<20))); !errors.Is(err, ErrExhausted) {
		t.Errorf("reading beyond the share: %v", err)
	}
	for _, h := range append(holds, modest) {
		h.Release()
	}
	if b.used != 0 || b.anonymous != 0 || len(b.shares) != 0 {
		t.Errorf("%d bytes are left in %v", b.used, b.shares)
	}
}

func TestStrangersConnectionsAndRequestsShareHalf(t *testing.T) {
	t.Parallel()
	const limit = 128 << 20
	connect := func(b *Budget) {
		for range 128 {
			b.TakeConnection(1 << 20)
		}
	}
	request := func(b *Budget) {
		for i := range 4096 {
			_ = b.take(Share{Client, strconv.Itoa(i)}, 32<<10)
		}
	}
	for name, steps := range map[string][]func(*Budget){"connections first": {connect, request}, "requests first": {request, connect}} {
		b := New(limit)
		for _, step := range steps {
			step(b)
		}
		if b.connections+b.used > limit/2 || b.connections < limit/16 || b.used < limit/5 {
			t.Errorf("%s: connections hold %d bytes, and requests %d", name, b.connections, b.used)
		}
	}
}

func TestMemoryIsTheLowestLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cgroup, file, limit string
		want                int64
	}{
		{"0::/a/b", "a/b/memory.max", "max", 8192},
		{"0::/a/b", "a/memory.max", "512", 512},
		{"5:cpu:/\n4:memory:/a\n0::/", "memory/a/memory.limit_in_bytes", "256", 256},
		{"4:memory:/docker/1", "memory/memory.limit_in_bytes", "128", 128},
	} {
		got := Memory(fstest.MapFS{
			"proc/meminfo":            {Data: []byte("MemTotal:    8 kB\n")},
			"proc/self/cgroup":        {Data: []byte(c.cgroup)},
			"sys/fs/cgroup/" + c.file: {Data: []byte(c.limit + "\n")},
		})
		if got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestCPUsAreTheLowestQuota(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cgroup, file, quota string
		want                int
	}{
		{"0::/a/b", "a/b/cpu.max", "max 100000", 8},
		{"0::/a/b", "a/cpu.max", "150000 100000", 2},
		{"3:cpu,cpuacct:/a", "cpu,cpuacct/a/cpu.cfs_quota_us", "-1", 8},
		{"3:cpu,cpuacct:/a", "cpu,cpuacct/a/cpu.cfs_quota_us", "50000", 1},
	} {
		got := CPUs(fstest.MapFS{
			"proc/self/cgroup": {Data: []byte(c.cgroup)},
			"sys/fs/cgroup/cpu,cpuacct/a/cpu.cfs_period_us": {Data: []byte("100000\n")},
			"sys/fs/cgroup/" + c.file:                       {Data: []byte(c.quota + "\n")},
		}, 8)
		if got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestForkChargesTheSameShare(t *testing.T) {
	t.Parallel()
	b := New(1000)
	ctx, parent := b.Hold(t.Context(), Share{App, "shop"})
	forked, release := Fork(ctx)
	if err := From(forked).Take(400); err != nil {
		t.Fatal(err)
	}
	if parent.Take(400) == nil {
		t.Error("the share holds more than half of the budget")
	}
	release()
	if b.Used() != 0 {
		t.Errorf("%d bytes are still reserved", b.Used())
	}
}

func TestAnExpectedSizeIsReservedOnlyForATrustedCaller(t *testing.T) {
	t.Parallel()
	for kind, trusted := range map[Kind]bool{App: true, Client: false} {
		for _, sent := range []int{0, 100_000, 300_000} {
			ctx, h := New(128<<20).Hold(t.Context(), Share{kind, "a"})
			got, err := ReadExpected(ctx, bytes.NewReader(make([]byte, sent)), 100_000)
			if err != nil || len(got) != sent || h.Bytes() < int64(sent) || sent == 0 && h.Bytes() > 0 != trusted {
				t.Errorf("%v: read %d of %d bytes with %d reserved: %v", kind, len(got), sent, h.Bytes(), err)
			}
		}
	}
}
