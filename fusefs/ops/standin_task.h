/* The task of the stand-ins: it locks them, answers, and looks what has become of each. */
#ifndef FUSEFS_STANDIN_TASK_H
#define FUSEFS_STANDIN_TASK_H

struct fsd_pend;
struct fsd_standin;

/* Its function (node/task.h), of a struct fsd. */
int fsd_standins_look(void *arg);

/* Answer a create that was held back, with its placeholder or with the error `rv`, and drop its reference. */
void fsd_standin_answer(struct fsd_pend *pend, int rv);

/* Let go of the lock, if the daemon still holds it. [any thread; takes the stand-ins' lock] */
void fsd_standin_unlock(struct fsd_standin *s);

#endif
