/* agent/host: the machine as libuv sees it, in the shape that Consul takes from gopsutil. Fields
 * that libuv does not know are left out. */
#include <uv.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "base/clock.h"
#include "base/text/json_emit.h"

static void memory(struct json *j)
{
    uint64_t total = uv_get_total_memory();
    uint64_t available = uv_get_free_memory(); /* MemAvailable on Linux */
    json_emit(j, "Memory:{total:?,available:?,used:?}", J(total), J(available),
              J(total > available ? total - available : 0));
}

static void processors(struct json *j)
{
    uv_cpu_info_t *cpus = NULL;
    int n = 0;
    json_emit(j, "CPU:[");
    if (uv_cpu_info(&cpus, &n) == 0) {
        for (int i = 0; i < n; i++) {
            json_emit(j, "{cpu:?,modelName:?,mhz:?}", J((uint64_t)i), J(cpus[i].model),
                      J(cpus[i].speed));
        }
        uv_free_cpu_info(cpus, n);
    }
    json_arr_end(j);
}

static void host(struct json *j)
{
    char name[UV_MAXHOSTNAMESIZE] = "";
    size_t size = sizeof name;
    uv_utsname_t os = {.sysname = ""};
    double uptime = 0;
    /* What fails stays empty: the rest is still worth having. */
    (void)uv_os_gethostname(name, &size);
    (void)uv_os_uname(&os);
    (void)uv_uptime(&uptime);
    json_emit(j, "Host:{hostname:?,uptime:?,os:?,kernelVersion:?,kernelArch:?}", J(name),
              J((uint64_t)uptime), J(os.sysname), J(os.release), J(os.machine));
}

static void disk(struct json *j)
{
    uv_fs_t req;
    json_emit(j, "Disk:{path:'/'");
    if (uv_fs_statfs(NULL, &req, "/", NULL) == 0) { /* no callback: at once, and memory is quick */
        const uv_statfs_t *fs = req.ptr;
        json_emit(j, "total:?,free:?,used:?", J(fs->f_blocks * fs->f_bsize),
                  J(fs->f_bavail * fs->f_bsize), J((fs->f_blocks - fs->f_bfree) * fs->f_bsize));
    }
    uv_fs_req_cleanup(&req);
    json_obj_end(j);
}

void agent_host(struct api_req *r)
{
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    json_obj(&j);
    memory(&j);
    processors(&j);
    host(&j);
    disk(&j);
    json_emit(&j, "CollectionTime:?,Errors:null}", J(clock_wall_ns()));
    api_reply_json(r, buf_slice(b));
}
