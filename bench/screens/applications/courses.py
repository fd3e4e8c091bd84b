"""A learning platform. The catalog is public, and students and teachers read their own records."""

from collections.abc import Iterator
from datetime import timedelta
from random import Random

from bench.screens.model import (
    COUNTRIES,
    NOW,
    Application,
    Row,
    Screen,
    ids,
    person,
    recent,
    ref,
    skewed,
    words,
)

SCHEMA = """
collection Teacher { name: String; bio: String }

collection Student { name: String; email: String; country: String; unique [.email] }

collection Course {
  teacher: Ref<Teacher>
  title: String
  summary: String
  level: String
  tags: Array<String>
  price: Int
  status: "draft" | "published"
  released: Time
  compute lessons: Set<Lesson> = (course => Lesson.byCourse(course))
  compute rating = (course => Review.byCourse(course).average(.stars))
  index byStatus { terms [.status]; values [desc(.released)] }
  index byTag { terms [mva(.tags)]; values [desc(.released)] }
  index byTeacher { terms [.teacher] }
}

collection Lesson {
  course: Ref<Course>
  position: Int
  title: String
  minutes: Int
  isFree: Boolean
  index byCourse { terms [.course]; values [.position] }
}

collection Review {
  course: Ref<Course>
  authorName: String
  stars: Int
  text: String
  written: Time
  index byCourse { terms [.course]; values [desc(.written)]; aggregates [count, sum(.stars)] }
}

collection Enrollment {
  student: Ref<Student>
  course: Ref<Course>
  teacher: Ref<Teacher>
  paid: Int
  enrolled: Time
  unique [.student, .course]
  index byStudent { terms [.student]; values [desc(.enrolled)] }
  index byCourse { terms [.teacher, .course]; values [desc(.enrolled)] }
}

collection Submission {
  student: Ref<Student>
  teacher: Ref<Teacher>
  course: Ref<Course>
  lesson: Ref<Lesson>
  score: Int?
  submitted: Time
  index byStudent { terms [.student, .course]; values [desc(.submitted)] }
  index forTeacher { terms [.teacher, .course, .student] }
}

function percent(part: Number, whole: Number): Number {
  if (whole == 0) 0 else Math.round(100.0 * part / whole, 0)
}

role student {
  membership Student
  privileges Teacher { read }
  privileges Lesson { read }
  privileges Review { read }
  privileges Course { read { predicate (course => course.status == "published") } }
  privileges Student { read { predicate (student => student == Query.identity()) } }
  privileges Enrollment { read { predicate (doc => doc.student == Query.identity()!) } }
  privileges Submission { read { predicate (doc => doc.student == Query.identity()!) } }
  privileges percent { call }
}

role teacher {
  membership Teacher
  privileges Teacher { read }
  privileges Student { read }
  privileges Lesson { read }
  privileges Review { read }
  privileges Course {
    read {
      predicate (course => course.teacher == Query.identity() || course.status == "published")
    }
  }
  privileges Enrollment { read { predicate (doc => doc.teacher == Query.identity()!) } }
  privileges Submission { read { predicate (doc => doc.teacher == Query.identity()!) } }
  privileges percent { call }
}
"""
TAGS = ("python", "design", "data", "business", "writing", "music")
LEVELS = ("beginner", "intermediate", "advanced")
TEACHERS = ids(20)
LESSONS = ids(10)


def rows(random: Random, scale: float) -> Iterator[Row]:
    for n in TEACHERS:
        yield "Teacher", n, {"name": person(random), "bio": words(random, 30)}
    students = ids(600 * scale)
    for n in students:
        yield (
            "Student",
            n,
            {
                "name": person(random),
                "email": f"student{n}@example.com",
                "country": random.choice(COUNTRIES),
            },
        )
    courses = ids(120 * scale)
    teacher_of = {n: ref("Teacher", TEACHERS[(n - 1) % len(TEACHERS)]) for n in courses}
    for n in courses:
        yield (
            "Course",
            n,
            {
                "teacher": teacher_of[n],
                "title": words(random, 4),
                "summary": words(random, 40),
                "level": random.choice(LEVELS),
                "tags": random.sample(TAGS, 2),
                "price": random.randrange(10, 100) * 100,
                "status": "published" if n % 10 else "draft",
                "released": recent(random, 900),
            },
        )
        for position in LESSONS:
            yield (
                "Lesson",
                n * 100 + position,
                {
                    "course": ref("Course", n),
                    "position": position,
                    "title": words(random, 4),
                    "minutes": random.randrange(5, 40),
                    "isFree": position < 3,
                },
            )
    for n in ids(1500 * scale):
        yield (
            "Review",
            n,
            {
                "course": ref("Course", skewed(random, courses)),
                "authorName": person(random),
                "stars": random.choice((1, 2, 3, 4, 4, 5, 5, 5)),
                "text": words(random, 25),
                "written": recent(random, 400),
            },
        )
    pairs = {(1, course) for course in courses[:6]}
    pairs |= {(random.choice(students), skewed(random, courses)) for _ in ids(1500 * scale)}
    for n, (student, course) in enumerate(sorted(pair for pair in pairs if pair[1] % 10), 1):
        owners = {
            "student": ref("Student", student),
            "course": ref("Course", course),
            "teacher": teacher_of[course],
        }
        enrolled = recent(random, 365)
        yield "Enrollment", n, dict(owners, paid=random.randrange(10, 100) * 100, enrolled=enrolled)
        for position in LESSONS[: random.randrange(8)]:
            yield (
                "Submission",
                n * 100 + position,
                dict(
                    owners,
                    lesson=ref("Lesson", course * 100 + position),
                    score=random.randrange(30, 101) if random.random() < 0.9 else None,
                    submitted=enrolled + (NOW - enrolled) * position / len(LESSONS),
                ),
            )


STUDENT = ref("Student", 1)
TEACHER = ref("Teacher", 1)
CATALOG = """
Course.where(.status == "published" && .tags.includes(tag) && .price <= maxPrice)
  .order(desc(.released))
  .map(course => {
    id: course.id,
    title: course.title,
    level: course.level,
    price: course.price,
    teacher: course.teacher.name,
    rating: course.rating,
    reviews: Review.byCourse(course).count(),
    minutes: course.lessons.sum(.minutes)
  })
  .pageSize(12)
"""
COURSE = """
let me = Query.identity()!
let course = Course.byId(id)!
let done = Submission.byStudent(me, course).map(.lesson).toArray()
let reviews = Review.byCourse(course)
{
  course: course { id, title, summary, level, tags, price, rating, teacher { name, bio } },
  isEnrolled: Enrollment.where(.student == me && .course == course).nonEmpty(),
  lessons: course.lessons.map(lesson => {
    title: lesson.title,
    minutes: lesson.minutes,
    isFree: lesson.isFree,
    isDone: done.includes(lesson)
  }).toArray(),
  stars: reviews.groupBy(.stars).toArray(),
  reviews: reviews.take(5).toArray() { authorName, stars, text, written }
}
"""
MY_LEARNING = """
let me = Query.identity()!
{
  name: me.name,
  courses: Enrollment.byStudent(me).take(limit).map(enrollment => {
    let course = enrollment.course
    let submissions = Submission.byStudent(me, course)
    let done = submissions.count()
    {
      id: course.id,
      title: course.title,
      teacher: course.teacher.name,
      progress: percent(done, course.lessons.count()),
      score: submissions.average(.score),
      lastActive: submissions.first()?.submitted,
      next: course.lessons.firstWhere(.position > done) { id, title, minutes }
    }
  }).toArray()
}
"""
GRADEBOOK = """
let course = Course.byId(courseId)!
let lessons = course.lessons.count()
Enrollment.where(.course == course).order(.student.name).map(enrollment => {
  let submissions = Submission.where(.course == course && .student == enrollment.student)
  {
    student: enrollment.student { id, name, email },
    enrolled: enrollment.enrolled.toDate("Europe/Berlin"),
    progress: percent(submissions.count(), lessons),
    average: submissions.average(.score),
    ungraded: submissions.where(.score == null).count()
  }
}).pageSize(25)
"""
TEACHING = """
let me = Query.identity()!
let enrollments = Enrollment.where(.teacher == me)
{
  students: enrollments.map(.student).distinct().count(),
  toGrade: Submission.where(.teacher == me && .score == null).count(),
  byCourse: enrollments.groupBy(.course, { revenue: Set.sum(.paid) })
    .order(desc(.revenue))
    .toArray() { title: .key.title, rating: .key.rating, count, revenue },
  byWeek: enrollments.where(.enrolled >= since)
    .groupBy(.enrolled.startOf("week", zone), { revenue: Set.sum(.paid) })
    .toArray(),
  byCountry: enrollments.groupBy(.student.country).order(desc(.count)).take(5).toArray()
}
"""
SCREENS = (
    Screen("catalog", STUDENT, CATALOG, {"tag": "python", "maxPrice": 8000}),
    Screen("course", STUDENT, COURSE, {"id": "3"}),
    Screen("my-learning", STUDENT, MY_LEARNING, {"limit": 12}),
    Screen("gradebook", TEACHER, GRADEBOOK, {"courseId": "1"}),
    Screen(
        "teaching", TEACHER, TEACHING, {"since": NOW - timedelta(weeks=12), "zone": "Europe/Berlin"}
    ),
)
APPLICATION = Application("courses", SCHEMA, rows, SCREENS)
