package vm

import (
	"context"
	"os/exec"
	"testing"
)

// The guest has no network device, and its first process is the whole test.
func TestVMArm64ServesAGoFunction(t *testing.T) {
	image, dir := given(t, "COVEY_VM_ARM64_IMAGE"), t.TempDir()
	shell(t, `cp -a "$1/root" "$2"; install "$3"/* testdata/arm64-init "$2/root/usr/bin"; mkfs.ext4 -q -d "$2/root" "$2/disk" 10G`,
		image, dir, given(t, "COVEY_VM_ARM64_PROGRAMS"))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	console, err := output(exec.CommandContext(ctx, "qemu-system-aarch64", "-accel", "tcg", "-machine", "virt", "-cpu", "cortex-a72", "-m", "1024",
		"-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio", "-kernel", image+"/kernel",
		"-append", kernelOptions+" console=ttyAMA0 panic=-1 init=/usr/bin/arm64-init",
		"-drive", "if=none,id=disk,format=raw,file="+dir+"/disk", "-device", "nvme,drive=disk,serial=disk"))
	check(t, err)
	expectPart(t, "the node runs on arm64", console, `"arch": "arm64"`)
	expectPart(t, "it has the full sandbox", console, `"sandbox": "full"`)
	expectPart(t, "it serves a Go function", console, "Hello, quail!")
}
