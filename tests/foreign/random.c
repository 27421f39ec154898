/* Every Rust program takes its random numbers from bcryptprimitives.dll, which Wine 8 lacks. This
 * replacement passes the one call on to RtlGenRandom. It is only for tests. */
#include <windows.h>
#include <ntsecapi.h>

__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *bytes, SIZE_T length)
{
    return RtlGenRandom(bytes, (ULONG)length);
}
