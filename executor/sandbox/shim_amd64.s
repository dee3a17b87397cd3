//go:build linux

#include "textflag.h"

// shim.go explains this program and how it becomes an executable.
// R12 holds the current step, BX the base of the script.
#define BASE   $0x10000000
#define SIZE   $0x400000
#define FIRST  $0x10000040
#define STEP   $80

// func shim()
TEXT ·shim(SB), NOSPLIT|NOFRAME, $0
	// A huge page would cost each instance 2 MiB: madvise(BASE, SIZE, MADV_NOHUGEPAGE).
	MOVL $28, AX
	MOVQ BASE, DI
	MOVQ SIZE, SI
	MOVL $15, DX
	SYSCALL

	// The script is on descriptor 0: read(0, BASE, SIZE).
	XORL AX, AX
	XORL DI, DI
	MOVQ BASE, SI
	MOVQ SIZE, DX
	SYSCALL
	MOVQ BASE, BX
	MOVQ FIRST, R12

loop:
	MOVQ 0(R12), AX
	MOVQ 8(R12), DI
	MOVQ 16(R12), SI
	MOVQ 24(R12), DX
	MOVQ 32(R12), R10
	MOVQ 40(R12), R8
	MOVQ 48(R12), R9
	SYSCALL
	CMPQ AX, $-4095
	JCC  failed
	CMPQ AX, 56(R12)
	JNE  next
	MOVQ 64(R12), AX
	TESTQ AX, AX
	JEQ  next
	MOVQ AX, R12
	JMP  loop

next:
	ADDQ STEP, R12
	JMP  loop

failed:
	MOVQ 72(R12), CX
	TESTQ CX, CX
	JNE  next

	// Report {step, -errno} with write(fd, BASE+8, 16), then exit_group(127).
	MOVQ R12, 8(BX)
	MOVQ AX, 16(BX)
	MOVL $1, AX
	MOVQ 0(BX), DI
	LEAQ 8(BX), SI
	MOVL $16, DX
	SYSCALL
	MOVL $231, AX
	MOVL $127, DI
	SYSCALL
	INT  $3
	LONG $0x65766f43
	LONG $0x646e4579

// func shimAddr() unsafe.Pointer
TEXT ·shimAddr(SB), NOSPLIT, $0-8
	LEAQ ·shim(SB), AX
	MOVQ AX, ret+0(FP)
	RET
