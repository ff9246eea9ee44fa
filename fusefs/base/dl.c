/* See dl.h. */
#include "base/dl.h"

#include <dlfcn.h>
#include <errno.h>
#include <string.h>

int fsd_dl_load(const char *soname, const char *const *names, void *pointers,
		char errmsg[FSD_ERRMSG_SIZE])
{
	void *library = dlopen(soname, RTLD_NOW);

	if (!library)
		return fsd_fail(errmsg, -ELIBACC, "cannot load a library (%s): install %s",
				dlerror(), soname);
	for (size_t i = 0; names[i]; i++) {
		const void *function = dlsym(library, names[i]);

		if (!function)
			return fsd_fail(errmsg, -ELIBACC,
					"%s lacks the function %s: install a newer version", soname,
					names[i]);
		memcpy((char *)pointers + i * sizeof(function), &function, sizeof(function));
	}
	return 0;
}
