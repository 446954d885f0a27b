/* Unloads a plug-in as soon as it has freed its objects. The arguments are a URL and the plug-in. */
#include "scenes.h"

#include <dlfcn.h>

int main(int argc, char **argv)
{
    CHECK(argc == 3);
    for (int number = 0; number < SCENES; number++) {
        struct scene *(*play)(const char *, int) = NULL;
        void *plugin = dlopen(argv[2], RTLD_NOW);
        CHECK(plugin != NULL);
        *(void **)&play = dlsym(plugin, "plugin_play");
        CHECK(play != NULL);
        struct scene *scene = play(argv[1], number);
        CHECK(dlclose(plugin) == 0);
        CHECK(dlopen(argv[2], RTLD_NOW | RTLD_NOLOAD) == NULL);
        scene_leave(scene);
    }
    return 0;
}
