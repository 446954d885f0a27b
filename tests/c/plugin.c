/* A plug-in for plugin_host.c. Its callbacks and their drops are unmapped when it is unloaded. */
#include "scenes.h"

struct scene *plugin_play(const char *url, int number)
{
    struct scene *scene = scene_enter(url, number);
    scene_finish(scene);
    return scene;
}
