#include "textflag.h"

TEXT ·install(SB), NOSPLIT, $0-0
	MOVQ runtime·vdsoClockgettimeSym(SB), AX
	TESTQ AX, AX
	JZ none
	MOVQ AX, ·original(SB)
	LEAQ wrapper<>(SB), AX
	MOVQ AX, runtime·vdsoClockgettimeSym(SB)
none:
	RET

// wrapper is clock_gettime(DI, SI) in C's calling convention. Three words keep the stack aligned.
TEXT wrapper<>(SB), NOSPLIT|NOFRAME, $0-0
	PUSHQ DI
	PUSHQ SI
	PUSHQ SI
	MOVQ ·original(SB), AX
	CALL AX
	POPQ SI
	POPQ SI
	POPQ DI
	TESTL DI, DI // CLOCK_REALTIME is 0
	JNZ done
	MOVQ ·offset(SB), CX
	MOVQ (CX), CX
	ADDQ CX, (SI)
done:
	RET
